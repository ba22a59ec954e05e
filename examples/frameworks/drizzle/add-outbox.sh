#!/usr/bin/env bash
# Adds the migration that installs the outbox.
set -euo pipefail
npx drizzle-kit generate --custom --name outbox
awk -v RS= '!/^DELIMITER/ { if (n++) print "--> statement-breakpoint"; print }' db/outbox/install.sql > drizzle/*_outbox.sql
