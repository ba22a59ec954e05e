-- Appends to a user variable. On MySQL, the result of GROUP_CONCAT may exceed max_allowed_packet, unlike that of CONCAT.
SET :variable = (SELECT GROUP_CONCAT(:variable, :part SEPARATOR ''))
