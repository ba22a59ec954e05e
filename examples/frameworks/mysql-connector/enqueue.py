"""Enqueues one event with mysql-connector-python. DATABASE_URL is a mysql:// URL, and the argument is the note."""

import json
import os
import sys
from urllib.parse import unquote, urlsplit

import mysql.connector

url = urlsplit(os.environ["DATABASE_URL"])
user, password = unquote(url.username or ""), unquote(url.password or "")
connection = mysql.connector.connect(host=url.hostname, port=url.port or 3306, user=user, password=password, database=url.path[1:])
payload = json.dumps({"note": sys.argv[1]})

with connection.cursor() as cursor:
    cursor.callproc("outbox_enqueue", ["order.created", payload, "order", "7", None, "application/json", None, None])
connection.commit()
