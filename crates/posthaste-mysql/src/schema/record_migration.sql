-- Records a migration after all of its statements have run. An interrupted one is run again from its start.
INSERT IGNORE INTO {outbox_migrations} (version, name) VALUES (:version, :name)
