package cli

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

func TestFirstAdviceAboutAMistypedMeterBillsItsUsage(t *testing.T) {
	pgtest.Long(t)
	d := newFirstDay(t, readmeMeters)
	d.subscribe(0, "c", "flexible", "tokens")
	d.enqueueFor(time.Hour, "tokens", "1000", "")
	d.enqueueFor(time.Hour, "Tokens", "2000", "")
	d.work()
	d.run("show", "2").wants(exitOK, `weir replace 2 --payload '{"meter":"…"}'`)
	queue := d.run("queue").stdout
	first := regexp.MustCompile(`(?m)^ +weir ([^#\n]+)`).FindStringSubmatch(queue)
	if first == nil || !strings.Contains(queue, "A price doesn't bill usage from before") {
		t.Fatal(queue)
	}
	command := strings.NewReplacer("…", "tokens", "'", "").Replace(first[1])
	d.yes(append(strings.Fields(command), "--reason", "a typo")...).wants(exitOK)
	d.work()
	d.asksNothing()
	d.invoiced("c[{3000}]")
}
