# Rewrites a dump from MariaDB's mysqldump for MySQL, which refuses the values of generated columns with error 3105.
#
#   LC_ALL=C awk -f restore-filter.awk backup.sql > restore.sql

NR == 1 && /enable the sandbox mode/ { next }
/^DELIMITER / { in_routine = ($2 != ";") }
in_routine { print; next }

# Collects the table's columns, and those of them that are not generated.
/^CREATE TABLE / { all = ""; plain = "" }
/^  `/ {
    match($0, /`([^`]|``)*`/)
    column = substr($0, RSTART, RLENGTH)
    all = all (all ? "," : "") column
    definition = $0
    gsub(/\047[^\047]*\047/, "", definition)
    if (definition !~ / GENERATED ALWAYS AS /) plain = plain (plain ? "," : "") column
}

# Loads the rows into a temporary table, and copies the plain columns from there. The values need no parsing.
all != plain && /^(INSERT|REPLACE) / {
    match($0, /`([^`]|``)*`/)
    table = substr($0, RSTART, RLENGTH)
    rows = substr($0, RSTART + RLENGTH)
    if (rows !~ /^ [(]/) rows = " (" all ")" rows
    print "CREATE TEMPORARY TABLE restored_rows (restored_row BIGINT AUTO_INCREMENT PRIMARY KEY)"
    print "SELECT " all " FROM " table " LIMIT 0;"
    $0 = "INSERT INTO restored_rows" rows
}
{ print }
table && /;$/ {
    print "INSERT INTO " table " (" plain ") SELECT " plain " FROM restored_rows;"
    print "DROP TEMPORARY TABLE restored_rows;"
    table = ""
}
