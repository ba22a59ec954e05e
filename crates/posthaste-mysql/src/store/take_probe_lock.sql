-- Takes a named lock, which needs no privilege and is not replicated. It ends with the connection.
DO GET_LOCK(:name, 0)
