package doctor

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/machine"
)

// providers is the check of weir doctor whether the destination of each lane would accept items.
func (d *Doctor) providers(ctx context.Context) {
	for _, name := range slices.Sorted(maps.Keys(d.Config.Lanes)) {
		check := "lane " + name
		e, err := d.Exporter(name)
		if err != nil {
			d.add(check, Fail, "correct the lane's settings: weir config show says where each one comes from",
				"%s", strings.TrimPrefix(err.Error(), check+": "))
			continue
		}
		if asked, ok := e.(exporter.Checked); ok {
			d.ask(ctx, check, asked)
		}
		d.findings = append(d.findings, d.Sums(ctx, name)...)
		d.destination(ctx, name, e) // after the check, which finds out the account
		if err := exporter.Close(e); err != nil {
			d.add(check, Note, "", "its connections couldn't be closed in order: %v", err)
		}
	}
}

// levels are those of a provider's findings.
var levels = map[exporter.Severity]Level{exporter.OK: OK, exporter.Warning: Warn, exporter.Error: Fail}

func (d *Doctor) ask(ctx context.Context, check string, e exporter.Checked) {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	found := e.Check(ctx)
	if c, ok := e.(exporter.Clocked); ok && d.ahead != nil {
		if theirs, known := c.Ahead(); known && (*d.ahead-theirs).Abs() > machine.ClockMost {
			wrong := &machine.ClockError{Ahead: *d.ahead - theirs, Of: "the provider's"}
			d.add("clock", Fail, wrong.Fix(), "%v", wrong)
		}
	}
	for _, f := range found {
		d.add(check, levels[f.Severity], f.Fix, "%s", f.What)
	}
}
