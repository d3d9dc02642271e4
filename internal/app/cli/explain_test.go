package cli

import (
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/app/explain"
	"github.com/weir-relay/weir/internal/billing/count/pass"
	"github.com/weir-relay/weir/internal/lab/pgtest"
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
	c.run("explain", "cus_1", "--items", "--csv").
		wants(exitOK, ",,tokens,,1200\n", ",,tokens,,34.5\n", ",Usage that is not billed so far,tokens,,-1234.5\n")
	c.run("explain", "cus_1", "--items", "--csv", "--all-columns").wants(exitOK, ",row,,1200,1200,,", ",row,,34.5,34.5,,", ",end,")
	c.run("explain", "cus_1", "--items", "--csv", "--hour", at).wants(exitOK, ",total,,,1234.5,")
	var r explain.Report
	if c.run("explain", "cus_1", "--json").wants(exitOK).json(&r); len(r.Bills) != 1 || r.Bills[0].Rows != 2 {
		t.Errorf("got %+v", r)
	}
	c.run("explain", "nobody").wants(exitFailed, "knows no tenant, customer or invoice")
	for _, flag := range []string{"--rows", "--at=soon", "--hour=14", "--skip=1", "--items", "--all-columns"} {
		c.run("explain", "cus_1", flag).wants(exitUsage)
	}

	db.Exec(t, `UPDATE weir.windows SET total = total + 1, next_at = NULL`)
	c.run("explain", "cus_1").wants(exitFindings, "Unexplained")
}

func TestExplainSaysWhatIsKnownWhileItReadsTheItems(t *testing.T) {
	pgtest.Long(t)
	d := newInvoicedDay(t, sandbox.Readings{})
	d.subscribe(0, "c", "flexible", "tokens")
	d.enqueueTokens(time.Hour, "c", 1234)
	d.sendAt(2 * time.Hour)
	d.compareNow()
	invoice := d.firstDaysInvoice()

	tx, err := d.db.Pool().Begin(t.Context())
	must(err)
	defer tx.Rollback(t.Context())
	_, err = tx.Exec(t.Context(), `LOCK weir.operations`) // only the statement that reads the items needs it
	must(err)
	var stdout, stderr output
	code := make(chan int, 1)
	go func() { code <- run(t.Context(), []string{"explain", invoice}, nil, &stdout, &stderr, d.env) }()
	pgtest.Eventually(t, time.Minute, func() bool { return strings.Contains(stderr.String(), "still reading") })
	early := stdout.String()
	must(tx.Rollback(t.Context()))

	(&result{t, nil, <-code, stdout.String(), stderr.String()}).
		wants(exitOK, "INCOMPLETE", "Confirmed by Stripe so far", "The invoice has 1,234, exactly what was used.")
	if early != "" || strings.Contains(stdout.String(), "so far") {
		t.Errorf("standard output has partial figures:\n%s", stdout.String())
	}
}
