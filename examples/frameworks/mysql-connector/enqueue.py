"""Creates an order with mysql-connector-python. DATABASE_URL is a mysql:// URL. Takes a note and an optional request id."""

import json
import os
import sys
from urllib.parse import unquote, urlsplit

import mysql.connector

url = urlsplit(os.environ["DATABASE_URL"])
user, password = unquote(url.username or ""), unquote(url.password or "")
connection = mysql.connector.connect(host=url.hostname, port=url.port or 3306, user=user, password=password, database=url.path[1:])
note, request_id = sys.argv[1], sys.argv[2] if len(sys.argv) > 2 else None
payload = json.dumps({"note": note})
connection.cursor().execute("CREATE TABLE IF NOT EXISTS orders (id SERIAL, note TEXT NOT NULL) CHARSET utf8mb4")

with connection.cursor() as cursor:
    cursor.execute("INSERT INTO orders (note) VALUES (%s)", [note])
    arguments = ["order.created", payload, "order", cursor.lastrowid, None, "application/json", request_id, None]
    cursor.callproc("outbox_enqueue", arguments)
    [message_id] = next(cursor.stored_results()).fetchone()
if message_id is None:  # A repeated request
    connection.rollback()
else:
    connection.commit()
