"""Runs ministack and cloudbox on loopback, and reads messages back for the Rust tests with boto3 and Google's client.

One process serves every test, because importing those clients takes longer than most tests. A connection to PORT sends one
line, and receives `ok` and the result, or else a traceback:

    create SERVICE NAME    the emulator's address, and the URL, ARN or path of the new queue or topic
    read NAME              a line for each message so far: its payload (`-` for none), its headers, and its raw fields

Payloads, names and values are in hexadecimal. Messages are decoded by the consumers in docs/sqs.md and docs/pubsub.md.
"""

import asyncio
import os
import signal
import socket
import subprocess
import sys
import time
import traceback
from collections.abc import Callable
from pathlib import Path
from typing import Any

HOST = "127.0.0.1"
PORT = int(sys.argv[1])
AWS_PORT, REST_PORT, GRPC_PORT = PORT + 1, PORT + 2, PORT + 3
PROJECT = "projects/test-project"

# Returns the next messages, and none once there are no more.
Reader = Callable[[], list[str]]


def documented_consumer(page: str) -> Any:
    text = (Path(__file__).parents[3] / "docs" / page).read_text(encoding="utf-8")
    names: dict[str, Any] = {}
    exec(text.split("```python\n")[1].split("```")[0], names)
    return names["decode"]


def line(payload: bytes | None, headers: dict[str, str], raw: dict[str, str]) -> str:
    tables = (",".join(f"{name.encode().hex()}={value.encode().hex()}" for name, value in it.items()) for it in (headers, raw))
    return " ".join(["-" if payload is None else payload.hex(), *tables]) + "\n"


class Aws:
    def __init__(self) -> None:
        import boto3

        session = boto3.Session(aws_access_key_id="test", aws_secret_access_key="test", region_name="us-east-1")
        self.sqs, self.sns = (session.client(name, endpoint_url=f"http://{HOST}:{AWS_PORT}") for name in ("sqs", "sns"))
        self.decode = documented_consumer("sqs.md")

    def create_queue(self, name: str) -> tuple[str, Reader]:
        url = self.sqs.create_queue(QueueName=name, Attributes={"FifoQueue": "true"} if name.endswith(".fifo") else {})["QueueUrl"]
        return url, lambda: self.receive(url)

    def create_topic(self, name: str) -> tuple[str, Reader]:
        url, reader = self.create_queue(name)
        topic = self.sns.create_topic(Name=name, Attributes={"FifoTopic": "true"} if name.endswith(".fifo") else {})["TopicArn"]
        queue = self.sqs.get_queue_attributes(QueueUrl=url, AttributeNames=["QueueArn"])["Attributes"]["QueueArn"]
        self.sns.subscribe(TopicArn=topic, Protocol="sqs", Endpoint=queue, Attributes={"RawMessageDelivery": "true"})
        return topic, reader

    def receive(self, url: str) -> list[str]:
        response = self.sqs.receive_message(
            QueueUrl=url, MaxNumberOfMessages=10, MessageAttributeNames=["All"], AttributeNames=["All"]
        )
        lines, receipts = [], []
        for index, message in enumerate(response.get("Messages", [])):
            raw = {name: value["StringValue"] for name, value in message["MessageAttributes"].items()}
            raw[":body"] = message["Body"]
            raw[":group"] = message["Attributes"].get("MessageGroupId", "")
            raw[":deduplication"] = message["Attributes"].get("MessageDeduplicationId", "")
            payload, headers = self.decode(message)
            lines.append(line(payload, headers, raw))
            receipts.append({"Id": str(index), "ReceiptHandle": message["ReceiptHandle"]})
        if receipts:
            self.sqs.delete_message_batch(QueueUrl=url, Entries=receipts)
        return lines


class PubSub:
    def __init__(self) -> None:
        from google.cloud import pubsub_v1

        self.publisher, self.subscriber = pubsub_v1.PublisherClient(), pubsub_v1.SubscriberClient()
        self.decode = documented_consumer("pubsub.md")

    def create_topic(self, name: str) -> tuple[str, Reader]:
        topic, subscription = f"{PROJECT}/topics/{name}", f"{PROJECT}/subscriptions/{name}"
        self.publisher.create_topic(name=topic)
        self.subscriber.create_subscription({"name": subscription, "topic": topic, "enable_message_ordering": True})
        return topic, lambda: self.pull(subscription)

    def pull(self, subscription: str) -> list[str]:
        request = {"subscription": subscription, "max_messages": 1000, "return_immediately": True}
        received = self.subscriber.pull(request).received_messages
        if received:
            self.subscriber.acknowledge(subscription=subscription, ack_ids=[each.ack_id for each in received])
        lines = []
        for each in received:
            payload, headers = self.decode(each.message)
            lines.append(line(payload, headers, {**each.message.attributes, ":group": each.message.ordering_key}))
        return lines


class Resources:
    def __init__(self) -> None:
        aws, pubsub = Aws(), PubSub()
        self.services = {
            "sqs": (AWS_PORT, aws.create_queue),
            "sns": (AWS_PORT, aws.create_topic),
            "pubsub": (REST_PORT, pubsub.create_topic),
        }
        self.created: dict[str, tuple[Reader, list[str]]] = {}

    def create(self, service: str, name: str) -> str:
        port, create = self.services[service]
        resource, reader = create(name)
        self.created[name] = (reader, [])
        return f"{HOST}:{port} {resource}\n"

    def read(self, name: str) -> str:
        reader, lines = self.created[name]
        while more := reader():
            lines += more
        return "".join(lines)

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        if words := (await reader.readline()).decode().split():
            try:
                commands: dict[str, Callable[..., str]] = {"create": self.create, "read": self.read}
                response = "ok\n" + await asyncio.to_thread(commands[words[0]], *words[1:])
            except Exception:
                response = traceback.format_exc()
            writer.write(response.encode())
            await writer.drain()
        writer.close()


def start_ministack() -> subprocess.Popen[bytes]:
    settings = {
        "BIND_HOST": HOST,
        "MINISTACK_HOST": HOST,
        "GATEWAY_PORT": str(AWS_PORT),
        "LOG_LEVEL": "WARNING",
        "SFTP_ENABLED": "0",
        "IOT_MTLS_ENABLED": "0",
        # With a working socket, it would remove the containers of other ministack instances.
        "DOCKER_HOST": "unix:///nonexistent",
    }
    return subprocess.Popen([sys.executable, "-I", "-c", "from ministack.app import main; main()"], env=os.environ | settings)


def wait_for_ministack(process: subprocess.Popen[bytes]) -> None:
    while process.poll() is None:
        with socket.socket() as probe:
            if probe.connect_ex((HOST, AWS_PORT)) == 0:
                return
        time.sleep(0.1)
    sys.exit("ministack exited")


async def serve(ministack: subprocess.Popen[bytes]) -> None:
    # cloudbox's own entry point would start nine other services.
    import uvicorn
    from cloudbox.services.pubsub.app import app
    from cloudbox.services.pubsub.grpc_server import create_server

    resources = Resources()
    wait_for_ministack(ministack)
    grpc = await create_server(HOST, GRPC_PORT)
    await grpc.start()
    rest = uvicorn.Server(uvicorn.Config(app, host=HOST, port=REST_PORT, log_level="warning", timeout_keep_alive=75))
    running = asyncio.create_task(rest.serve())
    while not rest.started:
        await asyncio.sleep(0.05)
    async with await asyncio.start_server(resources.serve, HOST, PORT):
        await running


def main() -> None:
    os.environ.update(AWS_EC2_METADATA_DISABLED="true", PUBSUB_EMULATOR_HOST=f"{HOST}:{GRPC_PORT}")
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))
    ministack = start_ministack()
    try:
        asyncio.run(serve(ministack))
    finally:
        ministack.kill()


if __name__ == "__main__":
    main()
