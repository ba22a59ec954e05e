require_relative "../config/environment"
require "active_support/testing/autorun"

class OrderTest < ActiveSupport::TestCase
  include ActiveRecord::TestFixtures

  NOTE = "it's \"C:\\new\" 100% :name ? 🦀"

  def enqueued
    rows = ActiveRecord::Base.connection.select_all("SELECT event_type, payload FROM outbox ORDER BY seq").cast_values
    rows.map { |event_type, payload| [event_type, JSON.parse(payload)] }
  end

  test "enqueues an event" do
    Order.create!(note: NOTE)
    assert_equal [["order.created", { "note" => NOTE }]], enqueued
  end

  test "a rollback enqueues nothing" do
    Order.transaction(requires_new: true) do
      Order.create!(note: NOTE)
      raise ActiveRecord::Rollback
    end
    assert_empty enqueued
  end

  test "the query cache does not swallow a repeated call" do
    order = Order.create!(note: NOTE)
    Order.cache { 2.times { Outbox.enqueue("order.viewed", {}, order) } }
    assert_equal 3, enqueued.size
  end

  test "a repeated key enqueues nothing" do
    order = Order.create!(note: NOTE)
    assert_match(/\A[0-9a-f-]{36}\z/, Outbox.enqueue("order.paid", {}, order, key: "request-1"))
    assert_raises(Outbox::RepeatedKey) { Outbox.enqueue("order.paid", {}, order, key: "request-1") }
  end

  test "the key is optional, and belongs to one event" do
    [nil, nil, "", ""].each { |request_id| Order.place(NOTE, request_id) }
    Outbox.enqueue("order.paid", {}, Order.place(NOTE, "request-1"), key: "request-1")
    assert_equal 6, enqueued.size
  end

  test "a repeated request keeps the outer transaction" do
    Order.transaction do
      Order.place("first", "request-1")
      assert_nil Order.place("second", "request-1")
    end
    assert_equal ["first"], Order.pluck(:note)
    assert_equal [["order.created", { "note" => "first" }]], enqueued
  end
end
