"""Payloads with a changed object, whose UPDATE sets further columns."""

import asyncio

import pytest
import sqlmodel
from pydantic import computed_field
from sqlalchemy import JSON, Column, Computed, ForeignKeyConstraint, Integer, create_engine, event, select, text
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.ext.mutable import MutableList
from sqlalchemy.orm import (
    DeclarativeBase,
    Mapped,
    MappedAsDataclass,
    Query,
    QueryContext,
    Session,
    column_property,
    defer,
    mapped_column,
    query_expression,
    undefer,
    with_expression,
)
from sqlalchemy.orm.attributes import flag_modified, set_committed_value
from sqlmodel import Field, Relationship, SQLModel
from support import on

from posthaste_client import AsyncOutbox, Message, Outbox

outbox = Outbox()
VERSION = Column("version", Integer, nullable=False)
BEFORE = dict(id=1, amount=1, in_python=0, in_sql=0, doubled=2, version=1, owner_id=None)
AFTER = BEFORE | dict(amount=5, in_python=7, in_sql=1, doubled=10, version=2)


class Owner(SQLModel, table=True):
    id: int | None = Field(None, primary_key=True)


class Cart(SQLModel, table=True):
    __mapper_args__ = {"version_id_col": VERSION}
    id: int | None = Field(None, primary_key=True)
    amount: int = 1
    in_python: int = Field(0, sa_column_kwargs={"onupdate": lambda: 7})
    in_sql: int = Field(0, sa_column_kwargs={"onupdate": text("in_sql + 1")})
    doubled: int | None = Field(None, sa_column=Column(Integer, Computed("amount * 2", persisted=True)))
    version: int | None = Field(None, sa_column=VERSION)
    owner_id: int | None = Field(None, foreign_key="owner.id")
    owner: Owner | None = Relationship()


class Post(SQLModel, table=True):
    id: int = Field(primary_key=True)
    amount: int = 1
    tags: list[str] = Field(default_factory=list, sa_column=Column(MutableList.as_mutable(JSON)))
    edits: int = Field(0, sa_column_kwargs={"onupdate": text("edits + 1")})
    hidden: int = Field(0, exclude=True, sa_column_kwargs={"onupdate": text("hidden + 1")})


class Profile(SQLModel, table=True):
    id: int = Field(primary_key=True)
    details: dict = Field(sa_column=Column(JSON))
    edits: int = Field(0, sa_column_kwargs={"onupdate": lambda: 1})


class Review(SQLModel, table=True):
    id: int = Field(primary_key=True)
    amount: int = 1
    body: str = "good"
    edits: int = Field(0, sa_column_kwargs={"onupdate": text("edits + 1")})

    @computed_field
    @property
    def length(self) -> int:
        return len(self.body) if self.body else 0


class Base(MappedAsDataclass, DeclarativeBase):
    metadata = SQLModel.metadata


class Note(Base):
    __tablename__ = "notes"
    id: Mapped[int] = mapped_column(primary_key=True)
    amount: Mapped[int] = mapped_column(default=1)
    edits: Mapped[int] = mapped_column(default=0, onupdate=text("edits + 1"))
    doubled: Mapped[int] = column_property(amount + amount)


class Score(Base):
    __tablename__ = "scores"
    id: Mapped[int] = mapped_column(primary_key=True)
    amount: Mapped[int] = mapped_column(default=1)
    tags: Mapped[list[str]] = mapped_column(MutableList.as_mutable(JSON), default_factory=list, onupdate=text("'[]'"))
    rank: Mapped[int] = query_expression()
    doubled: Mapped[int] = column_property(amount + amount, deferred=True, raiseload=True)


class Line(Base):
    __tablename__ = "cart_lines"
    cart: Mapped[int] = mapped_column(primary_key=True)
    position: Mapped[int] = mapped_column(primary_key=True)


class GiftLine(Line):
    __tablename__ = "gift_lines"
    __table_args__ = (ForeignKeyConstraint(["cart", "position"], ["cart_lines.cart", "cart_lines.position"]),)
    cart: Mapped[int] = mapped_column(primary_key=True)
    position: Mapped[int] = mapped_column(primary_key=True)
    amount: Mapped[int] = mapped_column(default=1)
    edits: Mapped[int] = mapped_column(default=0, onupdate=text("edits + 1"))


@pytest.fixture
def session(db):
    db.migrate()
    SQLModel.metadata.create_all(db.engine)
    with Session(db.engine) as session:
        session.add_all([Cart(id=1), Note(id=1), Post(id=1), Score(id=1)])
        session.commit()
        yield session


def payloads(session):
    return [message.json() for message in outbox.enqueued(session)]


@on("sqlite", "postgres", "mysql")
def test_a_model_has_its_values_after_the_flush(session):
    cart = session.get(Cart, 1)
    outbox.enqueue(session, "e", cart)
    cart.amount = 5
    outbox.enqueue_all(session, [Message("e", cart), Message("e", {"carts": [cart]})])
    assert payloads(session) == [BEFORE, AFTER, {"carts": [AFTER]}]


def test_an_async_session_loads_them_too(db, session):
    async def change():
        engine = create_async_engine(db.url_for("aiosqlite"))
        async with AsyncSession(engine) as own, own.begin():
            cart = await own.get(Cart, 1)
            cart.amount = 5
            await AsyncOutbox().enqueue(own, "e", cart)
        await engine.dispose()

    asyncio.run(change())
    assert payloads(session) == [AFTER]


def test_an_expression_and_a_relationship_set_their_columns(session):
    cart = session.get(Cart, 1)
    cart.amount = Cart.amount + 4
    cart.owner = Owner()
    outbox.enqueue(session, "e", cart)
    assert payloads(session) == [AFTER | {"owner_id": 1}]


def test_a_listener_can_set_a_column(session, request):
    def set_amount(mapper, connection, cart):
        cart.amount = 5

    event.listen(Cart, "before_update", set_amount)
    request.addfinalizer(lambda: event.remove(Cart, "before_update", set_amount))
    cart = session.get(Cart, 1)
    cart.in_python = 3
    outbox.enqueue(session, "e", cart)
    assert payloads(session) == [AFTER | {"in_python": 3}]


@pytest.mark.parametrize("amount", [5, Note.amount + 4], ids=["value", "expression"])
def test_a_mapped_dataclass_has_its_values_after_the_flush(session, amount):
    note = session.get(Note, 1)
    note.amount = amount
    outbox.enqueue(session, "e", note)
    assert payloads(session) == [{"id": 1, "amount": 5, "edits": 1, "doubled": 10}]


@pytest.mark.parametrize("model", [Cart, Note])
def test_each_message_of_a_generator_keeps_the_value_that_was_assigned(session, model):
    def changes(instance):
        for amount in [2, 3]:
            instance.amount = amount
            yield Message("e", instance)

    outbox.enqueue_all(session, changes(session.get(model, 1)))
    assert [payload["amount"] for payload in payloads(session)] == [2, 3]


@pytest.mark.parametrize("model", [Post, Note])
@pytest.mark.parametrize("flushes", [False, True])
def test_a_message_of_a_generator_lacks_later_assignments(session, model, flushes):
    def changes(instance):
        instance.edits = 5
        yield Message("e", {"object": instance})
        instance.amount = 9
        if flushes:
            session.flush()

    event.listen(session, "before_flush", lambda *_: None)
    outbox.enqueue_all(session, changes(session.get(model, 1)))
    assert payloads(session)[0]["object"]["amount"] == 1


@pytest.mark.parametrize("flushes", [False, True])
def test_a_message_of_a_generator_lacks_later_changes_of_a_list(session, flushes):
    def changes(post):
        for tag in "ab":
            post.tags.append(tag)
            yield Message("e", post)
            if flushes:
                session.flush()

    outbox.enqueue_all(session, changes(session.get(Post, 1)))
    assert [payload["tags"] for payload in payloads(session)] == [["a"], ["a", "b"]]


@pytest.mark.parametrize("model", [Post, Note])
@pytest.mark.parametrize(("steps", "edits"), [("", 1), ("flush", 0), ("flush expunge_all", 0)])
def test_a_generator_can_flush_and_expunge(session, model, steps, edits):
    def changes(instance):
        instance.amount = 5
        yield Message("first", instance)
        yield Message("second", instance)
        for step in steps.split():
            getattr(session, step)()

    outbox.enqueue_all(session, changes(session.get(model, 1)))
    assert [(payload["amount"], payload["edits"]) for payload in payloads(session)] == [(5, edits)] * 2


@pytest.mark.parametrize("model", [Post, Note])
@pytest.mark.parametrize("loss", ["deleted", "expunged"])
def test_an_object_that_cannot_be_read_after_the_flush_keeps_its_values(session, model, loss):
    instance = session.get(model, 1)
    if loss == "deleted":
        table = model.__tablename__
        session.execute(text(f"CREATE TRIGGER archive AFTER UPDATE ON {table} BEGIN DELETE FROM {table}; END"))
    else:
        event.listen(session, "after_flush_postexec", lambda *_: session.expunge_all())

    instance.amount = 5
    outbox.enqueue(session, "e", instance)
    assert [(payload["amount"], payload["edits"]) for payload in payloads(session)] == [(5, 0)]


def test_values_that_only_a_query_loads_are_kept(session):
    score = session.scalar(select(Score).options(with_expression(Score.rank, Score.id + 41), undefer(Score.doubled)))
    score.amount = 5
    outbox.enqueue(session, "e", score)
    assert payloads(session) == [{"id": 1, "amount": 5, "tags": [], "rank": 42, "doubled": 10}]


def record_reads(session, table):
    reads = []

    @event.listens_for(session.connection(), "before_cursor_execute")
    def record(connection, cursor, statement, *_):
        if f"FROM {table}" in statement:
            reads.append(statement)

    return reads


@on("sqlite", "postgres", "mysql")
@pytest.mark.parametrize("model", [Post, Note])
def test_one_query_reads_the_new_values_of_a_batch(session, model):
    session.add_all(model(id=number, edits=number - 1) for number in range(2, 11))
    instances = session.scalars(select(model).order_by(model.id)).all()
    for instance in instances:
        instance.amount = 5

    reads = record_reads(session, model.__tablename__)
    outbox.enqueue_all(session, [Message("e", instance) for instance in instances])
    assert [payload["edits"] for payload in payloads(session)] == list(range(1, 11))
    assert len(reads) == 1


def test_an_excluded_field_is_not_read(session):
    post = session.get(Post, 1)
    post.edits = 5
    reads = record_reads(session, "post")
    outbox.enqueue(session, "e", post)
    assert reads == []


def test_the_new_values_are_not_read_from_a_replica(db, session):
    empty_replica = create_engine("sqlite://")
    SQLModel.metadata.create_all(empty_replica)

    class RoutingSession(Session):
        def get_bind(self, mapper=None, **_):
            return db.engine if self._flushing else empty_replica

    with RoutingSession() as routing:
        post = Post(id=2)
        routing.add(post)
        routing.flush()
        post.amount = 5
        outbox.enqueue(routing, "e", post)
        routing.commit()
    assert payloads(session)[0]["edits"] == 1


@on("sqlite", "postgres", "mysql")
@pytest.mark.filterwarnings("error::sqlalchemy.exc.SAWarning")
def test_a_large_batch_with_a_composite_key_and_inheritance(session):
    lines = [GiftLine(cart=number % 2, position=number // 2, edits=number) for number in range(500)]
    session.add_all(lines)
    session.flush()
    for line in lines:
        line.amount = 5

    reads = record_reads(session, "cart_lines")
    outbox.enqueue_all(session, [Message("e", line) for line in lines])
    assert [payload["edits"] for payload in payloads(session)] == list(range(1, 501))
    assert len(reads) == 2


def test_a_list_that_the_flush_sets_still_tracks_its_changes(session):
    score = session.get(Score, 1, options=[undefer(Score.doubled)])
    score.amount = 5
    outbox.enqueue(session, "e", score)
    score.tags.append("a")
    assert score in session.dirty


@on("sqlite")
def test_a_computed_field_can_load_a_deferred_column(session):
    session.add(Review(id=1))
    session.commit()
    review = session.scalars(select(Review).options(defer(Review.body))).one()
    review.amount = 5
    outbox.enqueue_all(session, [Message("e", review), Message("e", review)])
    assert [(each["edits"], each["length"]) for each in payloads(session)] == [(1, 4), (1, 4)]


@pytest.mark.parametrize("model", [Post, Note])
def test_a_refresh_listener_gets_its_context(session, model, request):
    seen = []

    def record(instance, context, names):
        seen.append((context.__class__, context.session, context.query is not None, "edits" in names))

    instance = session.get(model, 1)
    event.listen(model, "refresh", record)
    request.addfinalizer(lambda: event.remove(model, "refresh", record))
    instance.amount = 5
    outbox.enqueue(session, "e", instance)
    assert seen == [(QueryContext, session, True, True)]
    assert payloads(session)[0]["edits"] == 1


@pytest.mark.filterwarnings("error::DeprecationWarning")
def test_the_session_of_sqlmodel_gives_no_warning(db, session):
    with sqlmodel.Session(db.engine) as own, own.begin():
        post = own.get(Post, 1)
        post.amount = 5
        outbox.enqueue(own, "e", post)
    assert payloads(session)[0]["edits"] == 1


def test_a_mutable_column_compiles_no_query(session, request):
    compiled = []

    def record(query):
        compiled.append(query)

    event.listen(Query, "before_compile", record)
    request.addfinalizer(lambda: event.remove(Query, "before_compile", record))
    post = session.get(Post, 1)
    post.amount = 5
    outbox.enqueue(session, "e", post)
    assert compiled == []


def gather_changes(db, load, changes):
    """Each of the concurrent calls applies one change to the same object, and enqueues it."""

    async def call(own, instance, change):
        change(instance)
        await AsyncOutbox().enqueue(own, "e", instance)

    async def run():
        engine = create_async_engine(db.url_for("asyncpg" if db.kind == "postgres" else "aiosqlite"))
        async with AsyncSession(engine) as own, own.begin():
            instance = await load(own)
            await asyncio.gather(*(call(own, instance, change) for change in changes))
        await engine.dispose()

    asyncio.run(run())


def add_tag(tag):
    return lambda instance: instance.tags.append(tag)


@on("sqlite", "postgres")
def test_gathered_calls_keep_their_own_changes_of_a_list(db, session):
    gather_changes(db, lambda own: own.get(Post, 1), map(add_tag, "abc"))
    events = payloads(session)
    assert [each["tags"] for each in events] == [["a"], ["a", "b"], ["a", "b", "c"]]
    assert events[0]["edits"] == 1


def test_gathered_calls_keep_their_own_changes_inside_a_document(db, session):
    def add_name(name):
        def change(profile):
            profile.details["people"][0]["names"].append(name)
            flag_modified(profile, "details")

        return change

    session.add(Profile(id=1, details={"people": [{"names": []}]}))
    session.commit()
    gather_changes(db, lambda own: own.get(Profile, 1), map(add_name, "ab"))
    assert [each["details"]["people"][0]["names"] for each in payloads(session)] == [["a"], ["a", "b"]]


def test_gathered_calls_keep_their_own_changes_of_a_new_object(db, session):
    async def add(own):
        post = Post()
        own.add(post)
        return post

    gather_changes(db, add, map(add_tag, "ab"))
    assert [(each["id"], each["tags"]) for each in payloads(session)] == [(2, ["a"]), (2, ["a", "b"])]


def run_async(db, work):
    async def run():
        engine = create_async_engine(db.url_for("aiosqlite"))
        try:
            async with AsyncSession(engine) as own, own.begin():
                await work(own)
        finally:
            await engine.dispose()

    asyncio.run(run())


def listen(request, target, name, listener):
    event.listen(target, name, listener)
    request.addfinalizer(lambda: event.remove(target, name, listener))


def test_a_call_has_what_a_listener_set_in_the_flush_of_a_gathered_call(db, session, request):
    async def work(own):
        posts = [Post(id=None), Post(id=None)]
        own.add_all(posts)
        await asyncio.gather(*(AsyncOutbox().enqueue(own, "e", post) for post in posts))

    listen(request, Post, "before_insert", lambda mapper, connection, post: setattr(post, "amount", 7))
    run_async(db, work)
    assert [each["amount"] for each in payloads(session)] == [7, 7]


def test_an_async_call_has_the_change_that_a_listener_makes_in_place(db, session, request):
    listen(request, Post, "before_update", lambda mapper, connection, post: post.tags.append("audited"))
    gather_changes(db, lambda own: own.get(Post, 1), [add_tag("a")])
    assert payloads(session)[0]["tags"] == ["a", "audited"]


def test_gathered_calls_keep_their_own_changes_beside_a_listener(db, session, request):
    listen(request, Post, "before_update", lambda mapper, connection, post: setattr(post, "amount", 7))
    gather_changes(db, lambda own: own.get(Post, 1), map(add_tag, "abc"))
    events = payloads(session)
    assert [each["tags"] for each in events] == [["a"], ["a", "b"], ["a", "b", "c"]]
    assert events[0]["amount"] == 7


def test_an_async_call_has_what_a_refresh_listener_sets(db, session, request):
    async def work(own):
        post = await own.get(Post, 1)
        own.expire(post, ["edits"])
        await AsyncOutbox().enqueue(own, "e", post)

    listen(request, Post, "refresh", lambda post, context, names: set_committed_value(post, "amount", 7))
    run_async(db, work)
    assert payloads(session)[0]["amount"] == 7


class Uncopyable(dict):
    def __reduce_ex__(self, protocol):
        raise RuntimeError("it was copied")


def test_an_async_call_copies_no_column(db, session):
    async def work(own):
        profile = Profile(id=None, details=Uncopyable(a=1))
        own.add(profile)
        await AsyncOutbox().enqueue(own, "e", profile)

    run_async(db, work)
    assert payloads(session) == [{"id": 1, "details": {"a": 1}, "edits": 0}]


def test_an_async_call_sends_the_text_of_pydantic(db, session):
    expected = []

    async def work(own):
        for post in [await own.get(Post, 1), Post(id=None)]:
            own.add(post)
            post.tags.append("a")
            await AsyncOutbox().enqueue(own, "e", post)
            expected.append(post.model_dump(mode="json"))

    run_async(db, work)
    assert payloads(session) == expected
    assert list(payloads(session)[1]) == list(expected[1])
