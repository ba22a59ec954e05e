class Order < ActiveRecord::Base
  # Unlike after_commit, after_create runs inside the transaction.
  after_create { Outbox.enqueue("order.created", { note: note }, self) }
end
