package shop

import (
	"context"
	"database/sql"
	"os"
	"testing"

	_ "github.com/go-sql-driver/mysql"
	_ "github.com/lib/pq"
)

var (
	ctx     = context.Background()
	driver  = os.Getenv("DATABASE_DRIVER")
	payload = `{"note": "it's \"C:\\new\" 100% :name ? 🦀"}`
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func open(t *testing.T) *sql.DB {
	db, err := sql.Open(driver, os.Getenv("DATABASE_URL"))
	check(t, err)
	t.Cleanup(func() { db.Close() })
	return db
}

func begin(t *testing.T, db *sql.DB) *sql.Tx {
	tx, err := db.BeginTx(ctx, nil)
	check(t, err)
	return tx
}

func migrate(t *testing.T, name string) {
	tx := begin(t, open(t))
	check(t, RunScript(ctx, tx, name))
	check(t, tx.Commit())
}

func TestInstall(t *testing.T) { migrate(t, "install") }

func TestEnqueue(t *testing.T) {
	db := open(t)
	tx := begin(t, db)
	check(t, Enqueue(ctx, tx, driver, "order.created", []byte(payload), "7", "request-1"))
	check(t, tx.Commit())

	var eventType, stored string
	check(t, db.QueryRow("SELECT event_type, payload FROM outbox WHERE aggregate_id = '7'").Scan(&eventType, &stored))
	if eventType != "order.created" || stored != payload {
		t.Errorf("enqueued %s %s", eventType, stored)
	}
}

func TestRollback(t *testing.T) {
	db := open(t)
	tx := begin(t, db)
	check(t, Enqueue(ctx, tx, driver, "order.created", []byte(payload), "8", ""))
	check(t, tx.Rollback())

	var count int
	check(t, db.QueryRow("SELECT count(*) FROM outbox WHERE aggregate_id = '8'").Scan(&count))
	if count != 0 {
		t.Errorf("%d events survived the rollback", count)
	}
}

func TestRepeatedRequest(t *testing.T) {
	db := open(t)
	_, err := db.Exec("CREATE TABLE orders (id varchar(36) PRIMARY KEY)")
	check(t, err)
	for _, id := range []string{"first", "second"} {
		created, err := CreateOrder(ctx, db, driver, id, []byte(payload), "request-2")
		check(t, err)
		if created != (id == "first") {
			t.Errorf("the %s request returned %t", id, created)
		}
	}

	var count int
	check(t, db.QueryRow("SELECT count(*) FROM orders").Scan(&count))
	if count != 1 {
		t.Errorf("%d orders were committed", count)
	}
}

func TestOptionalKey(t *testing.T) {
	db := open(t)
	for id, requestID := range map[string]string{"21": "", "22": "", "23": "request-3"} {
		created, err := CreateOrder(ctx, db, driver, id, []byte(payload), requestID)
		check(t, err)
		if !created {
			t.Errorf("order %s was taken for a repeated request", id)
		}
	}

	tx := begin(t, db)
	check(t, Enqueue(ctx, tx, driver, "order.paid", []byte(payload), "23", "request-3"))
	check(t, tx.Commit())
}

func TestUninstall(t *testing.T) { migrate(t, "uninstall") }
