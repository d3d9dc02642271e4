package year

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"
)

// This file has what an application does on purpose, although it looks like a slip. These habits are drawn like slips.

// The application's innocent habits.
const (
	Queue     Slip = "queue"     // a worker ends a step by deleting its task and inserting the next, with the same time and value
	Resave    Slip = "resave"    // saving a shipment deletes its parcels, and inserts them again with a further one
	Partner   Slip = "partner"   // images are outbox rows and their upscales raw usage, and one pair costs the same
	Resize    Slip = "resize"    // a machine's level falls to 0 and returns in one transaction
	Rollback  Slip = "rollback"  // a release adds expire_after to a meter, and is rolled back
	Downgrade Slip = "downgrade" // fewer seats are recorded days ahead, with the time of the renewal
)

// These tables have the rows of Queue and Resave.
const (
	tasks   = "tasks"
	parcels = "parcels"
)

// habitTables returns the entries of usage.tables for those that the story uses.
func (p *plan) habitTables() (entries string) {
	const entry = "\n%s: {tenant: tenant, at: created_at, reinserted: %s, meters: {" + attached + ": {value: tokens}}}"
	if !p.slips[Queue].IsZero() {
		entries += fmt.Sprintf(entry, tasks, "adds")
	}
	if !p.slips[Resave].IsZero() {
		entries += fmt.Sprintf(entry, parcels, "replaces")
	}
	return entries
}

// images is how many a customer makes, each with an upscale.
const images = 20

// addHabit adds an account with a habit, which it shows at a time of night, or in each period.
func (p *plan) addHabit(habit Slip, at time.Time) {
	name := string(habit)
	switch habit {
	case Queue, Resave: // each document or shipment is saved three times: twice at once, and once more on the next day
		table := tasks
		if habit == Resave {
			table = parcels
		}
		a := p.addSteady(name, 0, attached)
		for k := range p.changes {
			for i := range time.Duration(10) {
				begun := p.moment(k).Add(time.Hour + i*time.Minute + time.Microsecond)
				for _, after := range []time.Duration{0, time.Second, day} {
					a.use(a.meters[0], row{tenant: name, at: begun, recorded: begun.Add(after), value: 30 + int64(i), table: table})
				}
			}
		}
	case Partner:
		a := p.addSteady(name, 0, "bytes")
		for i := range images {
			image := row{tenant: name, at: at, value: 25, enqueued: true}
			upscale := image
			if i != images/2 {
				upscale.value = 3
			}
			a.use(a.meters[0], image)
			a.use(a.meters[0], upscale)
		}
	case Resize, Rollback: // a machine runs for the night's first three hours
		a := p.addSteady(name, 0, "machines")
		for hour := range time.Duration(3) {
			r := row{tenant: name, key: "machine", at: at.Truncate(day).Add(hour * time.Hour), value: 3600}
			r.recorded = r.at.Add(time.Hour)
			r.starts = hour == 0 || habit == Resize
			r.stops = hour == 2 || habit == Resize
			a.use(a.meters[0], r)
		}
	case Downgrade:
		a := p.addSteady(name, 0, "seats", "projects")
		for _, m := range a.meters {
			a.use(m, row{tenant: name, at: p.moment(0).Add(time.Hour), value: 10})
			a.rows[m] = append(a.rows[m], row{tenant: name, at: p.moment(anchors), recorded: p.moment(1), value: 5})
		}
	}
}

// reinsert deletes the rows of r's tenant and time, and inserts r. A parcel comes with the earlier ones of that time.
func reinsert(batch *pgx.Batch, r row, earlier []row) {
	values := []int64{r.value}
	for _, other := range earlier {
		if r.table == parcels && other.at.Equal(r.at) {
			values = append(values, other.value)
		}
	}
	batch.Queue(`DELETE FROM public.`+r.table+` WHERE tenant = $1 AND created_at = $2`, r.tenant, r.at)
	batch.Queue(`INSERT INTO public.`+r.table+` (tenant, created_at, tokens) SELECT $1, $2, unnest($3::bigint[])`, r.tenant, r.at, values)
}

const imageSQL = `
WITH image AS (
    INSERT INTO weir.outbox (exporter, tenant_key, subject_ref, mode, mapping_version, payload)
    VALUES ($1, $2, gen_random_uuid(), 'live', '1',
            jsonb_build_object('customer', 'cus_' || $2, 'meter', 'bytes', 'value', $3::bigint::text, 'timestamp', $5::timestamptz))
)
INSERT INTO weir.usage (tenant_key, meter, value, at, dimensions) VALUES ($2, 'bytes', $4::bigint, $5, '{"region": "r0"}')`

// recordImages commits each image together with its upscale.
func (w *world) recordImages(ctx context.Context) error {
	for _, a := range w.accounts {
		if a.name != string(Partner) {
			continue
		}
		rows := a.rows[a.meters[0]]
		for i := 0; i < len(rows); i += 2 {
			if err := w.exec(ctx, imageSQL, w.lane(), a.name, rows[i].value, rows[i+1].value, rows[i].at); err != nil {
				return err
			}
		}
	}
	return nil
}

// setExpiry gives the meter of machines an expire_after, or with "" no such line, and runs weir.
func (w *world) setExpiry(ctx context.Context, after string) error {
	err := w.editSettings(func(s section) {
		own := s.at("usage", "meters", "machines")
		own["expire_after"] = after
		if after == "" {
			delete(own, "expire_after")
		}
	})
	if err == nil {
		w.once(ctx, run{at: w.server.Clock.Now()})
	}
	return err
}

// confirmRollback is a person's answer to the question whether the meter was meant to lose that line.
func (w *world) confirmRollback(ctx context.Context) error {
	question, err := w.migrate(ctx)
	if err != nil {
		return err
	}
	if question == "" {
		w.find("rollback", "nobody is asked about the lost line expire_after")
	}
	w.result.Needed++
	w.result.Calls["a rolled-back setting"]++
	return w.setExpiry(ctx, "0")
}
