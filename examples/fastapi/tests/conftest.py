"""Runs the service on a temporary SQLite database. The tests need `posthaste` on the PATH."""

import os
import socket
import subprocess
import tempfile
import threading

import httpx
import pytest
import uvicorn

directory = tempfile.TemporaryDirectory()
os.environ["DATABASE_URL"] = f"sqlite:///{directory.name}/shop.db"
os.environ["POSTHASTE_DATABASE_URL"] = f"sqlite:{directory.name}/shop.db"
os.environ["WEBHOOK_SECRET"] = "whsec_" + "test" * 8

import shop  # noqa: E402 (it reads the variables above)


@pytest.fixture
def client():
    server = uvicorn.Server(uvicorn.Config(shop.app))
    with socket.create_server(("127.0.0.1", 0)) as listener:
        thread = threading.Thread(target=server.run, args=[[listener]], daemon=True)
        thread.start()
        with httpx.Client(base_url=f"http://127.0.0.1:{listener.getsockname()[1]}", timeout=120) as client:
            yield client
        server.should_exit = True
        thread.join()

    with shop.engine.begin() as connection:
        shop.Base.metadata.drop_all(connection)
        shop.outbox.uninstall(connection)


@pytest.fixture
def posthaste():
    def run(*arguments):
        return subprocess.run(["posthaste", *arguments], stdout=subprocess.PIPE, encoding="utf-8", check=True).stdout

    return run
