class Order < ActiveRecord::Base
  attr_accessor :request_id

  # Unlike after_commit, after_create runs inside the transaction.
  after_create { Outbox.enqueue("order.created", { note: note }, self, key: request_id.presence && "order.created:#{request_id}") }

  def self.place(note, request_id = nil)
    transaction(requires_new: true) { create!(note: note, request_id: request_id) }
  rescue Outbox::RepeatedKey
    nil
  end
end
