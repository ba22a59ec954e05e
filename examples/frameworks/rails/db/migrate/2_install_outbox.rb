class InstallOutbox < ActiveRecord::Migration[6.1]
  def up = Outbox.run_script(connection, "install")
  def down = Outbox.run_script(connection, "uninstall")
end
