package attach

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// weir reports a table that logical replication writes. If the publisher lacks the mark, the inserted rows are billed.
func TestSubscriber(t *testing.T) {
	pgtest.Long(t)
	publisher := app{t, pgtest.New(t)}
	slot := strings.ToLower(publisher.db.Name())
	publisher.exec(plain + `; CREATE PUBLICATION calls FOR TABLE calls`)
	publisher.exec(`SELECT pg_create_logical_replication_slot('` + slot + `', 'pgoutput')`) // CREATE SUBSCRIPTION would wait for itself
	a := attached(t, plain, Options{})
	c := publisher.db.Pool().Config().ConnConfig // in a container, the server has another port than its clients know
	from := fmt.Sprintf("host=127.0.0.1 port=%s dbname=%s user=%s password=%s", text(t, a.db, `SHOW port`), c.Database, c.User, c.Password)
	a.exec(`CREATE SUBSCRIPTION calls CONNECTION '` + from + `' PUBLICATION calls WITH (create_slot = false, copy_data = false, slot_name = '` + slot + `')`)
	defer a.exec(`DROP SUBSCRIPTION calls`)
	publisher.exec(`INSERT INTO calls (value) VALUES (5)`)
	pgtest.Eventually(t, time.Minute, func() bool { return text(t, a.db, `SELECT count(*)::text FROM calls`) == "1" })
	a.shows("5", "logical replication writes public.calls")
	a.exec(`SELECT weir.unguard('source_calls')`)
	a.shows("5", "")
	a.unwatched("logical replication writes public.calls")
}
