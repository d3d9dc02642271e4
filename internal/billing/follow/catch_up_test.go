package follow

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

const sinceLongAgo = `tenant: account, at: at, meters: {sum: {value: 100 / n, since: 2020-01-01T00:00:00Z}}`

func TestVanishedRunningRowIsNamed(t *testing.T) {
	a := newApp(t, plain)
	a.follow(spans)
	a.exec(`INSERT INTO jobs VALUES (1, 2, 'a', now() - interval '18h', NULL), (2, 1, 'b', now() - interval '5h', NULL),
		(3, 1, 'c', now() - interval '3h', now() - interval '2h');
		ALTER TABLE jobs DISABLE TRIGGER ALL; DELETE FROM jobs WHERE id <> 2`)
	outcome, err := a.settings.ApplyAndReport(t.Context(), a.owner, false, time.Second)
	if err != nil || len(outcome.Warnings) != 1 || !strings.Contains(outcome.Warnings[0], "jobs:1 of tenant a") {
		t.Fatalf("got %+v, %v", outcome, err)
	}
	a.bills("a 36, b 5, c 1")

	refund := regexp.MustCompile(`INSERT INTO .*`).FindString(outcome.Warnings[0])
	realEnd := time.Now().Add(-8 * time.Hour).Format(`'2006-01-02 15:04:05Z07:00'`)
	a.exec(regexp.MustCompile(`'\d{4}-[^']*'`).ReplaceAllString(refund, realEnd))
	a.bills("a 20, b 5, c 1")
}

func TestSavedRowThatHoldsBackACatchUpIsNamed(t *testing.T) {
	a := newApp(t, plain+`INSERT INTO jobs VALUES (1, 1, 'a', now() - interval '1h')`)
	a.follow(`tenant: account, at: at, meters: {sum: {value: 100 / n}}`)
	a.exec(`INSERT INTO jobs VALUES (7, 0)`)
	a.follow(sinceLongAgo)

	problems, err := a.settings.HeldBack(t.Context(), a.relay)
	if err != nil || len(problems) != 2 || !problems[0].Is(Unrecorded) || !problems[1].Is(Unreadable) ||
		!strings.Contains(problems[0].Text, "`jobs:7`") {
		t.Fatalf("got %+v, %v", problems, err)
	}
	a.exec(`UPDATE jobs SET n = 10 WHERE id = 7`)
	a.follow(sinceLongAgo)
	a.bills("a 110")
}

func TestExistingRowThatFailsACatchUpIsNamed(t *testing.T) {
	pgtest.Long(t)
	a := newApp(t, partitioned+`INSERT INTO jobs SELECT i, CASE i WHEN 170 THEN 0 ELSE 100 END FROM generate_series(-100, 200) i`)
	query := a.refuses(sinceLongAgo, "SELECT * FROM")
	a.is(`SELECT id::text FROM (`+query+`) shown`, "170")
	problems, err := a.settings.Problems(t.Context(), a.relay)
	if err != nil || len(problems) != 1 || !problems[0].Is(Unrecorded) || !problems[0].Fails() ||
		!strings.Contains(problems[0].Text, query) {
		t.Fatalf("got %+v, %v, want a failure that names the row", problems, err)
	}
	a.exec(`SET LOCAL weir.moving = on; UPDATE jobs SET n = 100 WHERE id = 170`)
	a.follow(sinceLongAgo)
	a.upkeep()
	a.bills("a 301")
}
