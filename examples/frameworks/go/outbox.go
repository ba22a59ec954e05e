// Package shop enqueues events with database/sql.
package shop

import (
	"context"
	"database/sql"
	"errors"
	"os"
	"strings"
)

// RunScript runs "install" or "uninstall". The transaction keeps the statements on one connection.
func RunScript(ctx context.Context, tx *sql.Tx, name string) error {
	script, err := os.ReadFile("db/outbox/" + name + ".sql")
	if err != nil {
		return err
	}
	for _, statement := range strings.Split(string(script), "\n\n") {
		if strings.HasPrefix(statement, "DELIMITER") {
			continue
		}
		if _, err := tx.ExecContext(ctx, statement); err != nil {
			return err
		}
	}
	return nil
}

var enqueueSQL = map[string]string{
	"postgres": "SELECT outbox_enqueue($1, $2::text, 'order', $3::text, NULL, 'application/json', $4, NULL)",
	"mysql":    "CALL outbox_enqueue(?, ?, 'order', ?, NULL, 'application/json', ?, NULL)",
}

var ErrRepeatedKey = errors.New("the idempotency key was already used")

// Enqueue adds an event to the caller's transaction. Roll back if it fails. An empty key means none.
func Enqueue(ctx context.Context, tx *sql.Tx, driver, eventType string, payload []byte, orderID, key string) error {
	var id sql.NullString
	err := tx.QueryRowContext(ctx, enqueueSQL[driver], eventType, string(payload), orderID, key).Scan(&id)
	if err == nil && !id.Valid {
		return ErrRepeatedKey
	}
	return err
}
