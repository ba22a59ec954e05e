-- The characters that a character set has. The others become question marks.
SELECT CONVERT(CONVERT(:candidates USING :charset) USING utf8mb4) AS storable
