module Outbox
  class RepeatedKey < StandardError; end

  def self.run_script(connection, name)
    statements = Rails.root.join("db/outbox/#{name}.sql").read.split("\n\n")
    statements.grep_v(/\ADELIMITER/).each { |sql| connection.execute(sql) }
  end

  def self.enqueue(event_type, payload, record, key: nil)
    db = ActiveRecord::Base.connection
    values = [event_type, payload.to_json, record.model_name.singular, record.id.to_s, nil, "application/json", key, nil]
    verb = db.adapter_name == "PostgreSQL" ? "SELECT" : "CALL"
    id = db.uncached { db.select_value("#{verb} outbox_enqueue(#{values.map { |value| db.quote(value) }.join(", ")})") }
    id or raise RepeatedKey, key
  end

  # Makes schema.rb end with a line that installs the outbox.
  module SchemaDump
    private def trailer(stream)
      stream.puts '  Outbox.run_script(connection, "install")' if @connection.table_exists?("outbox")
      super
    end
  end
end

ActiveSupport.on_load(:active_record) do
  side_table = /_(lane|relay|destination|key|inbox|wake|migrations|adopted)/
  # The side tables of a branch with a long name are shortened, and have a hash.
  shortened = /\A(?=.{63})outbox_to_\w+_\h{8}#{side_table}\z/
  ActiveRecord::SchemaDumper.ignore_tables |= [/\Aoutbox(_to_\w+__branch)?#{side_table}?\z/, shortened]
  ActiveRecord::SchemaDumper.prepend(Outbox::SchemaDump)
end
