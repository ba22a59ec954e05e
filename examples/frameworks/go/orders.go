package shop

import (
	"context"
	"database/sql"
	"errors"
)

var insertOrderSQL = map[string]string{
	"postgres": "INSERT INTO orders (id) VALUES ($1)",
	"mysql":    "INSERT INTO orders (id) VALUES (?)",
}

// CreateOrder commits an order with its event. It returns false for a repeated request, which changes nothing.
// The request's id may be empty.
func CreateOrder(ctx context.Context, db *sql.DB, driver, id string, payload []byte, requestID string) (bool, error) {
	tx, err := db.BeginTx(ctx, nil)
	if err != nil {
		return false, err
	}
	defer tx.Rollback()
	if _, err := tx.ExecContext(ctx, insertOrderSQL[driver], id); err != nil {
		return false, err
	}

	key := ""
	if requestID != "" {
		key = "order.created:" + requestID
	}
	err = Enqueue(ctx, tx, driver, "order.created", payload, id, key)
	if errors.Is(err, ErrRepeatedKey) {
		return false, nil
	}
	if err == nil {
		err = tx.Commit()
	}
	return err == nil, err
}
