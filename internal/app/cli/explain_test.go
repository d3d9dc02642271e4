package cli

import (
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/app/explain"
	"github.com/weir-relay/weir/internal/billing/count/pass"
)

func TestExplain(t *testing.T) {
	t.Parallel()
	c, db := onDatabase(t)
	hour := time.Now().UTC().Truncate(time.Hour).Add(-2 * time.Hour)
	db.Exec(t, `INSERT INTO weir.meters (meter, aggregate, mode, grace) VALUES ('tokens', 'sum', 'test', '0')`)
	happens(t, db, hour, "tokens", "1200", "34.5")
	if _, err := (&pass.Cutter{DB: db.Pool()}).Cut(t.Context()); err != nil {
		t.Fatal(err)
	}
	at := hour.Format("2006-01-02T15")
	t.Log(c.run("explain", "cus_1", "--hours", "--hour", at, "--rows").
		wants(exitOK, "Customer cus_1", "Used", "1,234.5", "Not sent yet", "Accepted by Stripe", at, "That makes 2 rows"))
	c.run("explain", "cus_1", "--csv").wants(exitOK, ",total,,,1234.5,", ",difference,,unsent,-1234.5,")
	c.run("explain", "cus_1", "--items", "--csv").wants(exitOK, ",row,,1200,1200,,", ",row,,34.5,34.5,,", ",end,")
	c.run("explain", "cus_1", "--items", "--csv", "--hour", at).wants(exitOK, ",total,,,1234.5,")
	var r explain.Report
	if c.run("explain", "cus_1", "--json").wants(exitOK).json(&r); len(r.Bills) != 1 || r.Bills[0].Rows != 2 {
		t.Errorf("got %+v", r)
	}
	c.run("explain", "nobody").wants(exitFailed, "knows no tenant, customer or invoice")
	for _, flag := range []string{"--rows", "--at=soon", "--hour=14", "--skip=1", "--items"} {
		c.run("explain", "cus_1", flag).wants(exitUsage)
	}

	db.Exec(t, `UPDATE weir.windows SET total = total + 1, next_at = NULL`)
	c.run("explain", "cus_1").wants(exitFindings, "Unexplained")
}
