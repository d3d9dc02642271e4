package year

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/lab/torture/stage"
)

// This file commits the slips that slips.go has drawn.

const (
	deleteRowsSQL = `
CREATE TABLE public.backup AS SELECT * FROM public.requests WHERE tenant = '` + restorer + `';
DELETE FROM public.requests WHERE tenant = '` + restorer + `'`
	restoreRowsSQL = `
INSERT INTO public.requests
SELECT CASE WHEN created_at > now() - interval '3 hours' THEN -id ELSE id END, tenant, api_key, tokens, created_at
  FROM public.backup`

	// otherWorkSQL stands for an application's other transactions. Without them, all raw usage lies in one partition,
	// which is never removed, so the comparison could still see what the restored rows were billed.
	otherWorkSQL = `DO $$ BEGIN FOR i IN 1..20000 LOOP PERFORM pg_current_xact_id(); COMMIT; END LOOP; END $$`

	eventSQL = `jsonb_build_object('customer', 'cus_` + repeater + `', 'meter', 'bytes', 'value', '1734', 'timestamp', $2::timestamptz)`

	enqueueSQL = `
INSERT INTO weir.outbox (exporter, tenant_key, subject_ref, mode, mapping_version, payload)
VALUES ($1, '` + repeater + `', 'request:1', 'live', '1', ` + eventSQL + `)`
	repeatSQL = `
INSERT INTO weir.outbox (exporter, tenant_key, subject_ref, mode, payload)
VALUES ($1, '` + repeater + `', 'request:1', 'live', ` + eventSQL + `)
    ON CONFLICT DO NOTHING`
)

// slipSteps returns what the operator and the deployments do. The model doesn't count on the runs among these steps.
func (w *world) slipSteps(ctx context.Context) (all []step) {
	for _, slip := range Slips {
		at, drawn := w.slips[slip]
		if !drawn {
			continue
		}
		add := func(after time.Duration, what string, do func() error) {
			all = append(all, step{at: at.Add(after), what: "slip: " + what, do: func() error {
				if err := w.record(ctx, at.Add(after)); err != nil {
					return err
				}
				return do()
			}})
		}
		once := func() error {
			w.once(ctx, run{at: w.server.Clock.Now()})
			return nil
		}
		switch slip {
		case RenamedLane:
			add(0, "the lane is renamed", func() error { return w.deploy(ctx, w.renameLane) })
		case NamedAccount:
			add(0, "stripe.account is set", func() error { return w.deploy(ctx, nameAccount) })
		case Handover:
			update := `UPDATE ` + w.payers() + ` SET customer = $1 WHERE tenant_key = $2`
			add(0, "a tenant is handed over", func() error { return w.exec(ctx, update, "cus_"+taker, handed) })
		case MissingMeter:
			var own any
			add(-time.Minute, "a run with the meter", once)
			add(0, "a meter leaves the settings", func() error {
				return w.editSettings(func(s section) {
					meters := s.at("usage", "meters")
					own = meters["machines"]
					delete(meters, "machines")
				})
			})
			add(40*time.Minute, "a run without the meter", once)
			add(50*time.Minute, "the meter returns", func() error {
				return w.editSettings(func(s section) { s.at("usage", "meters")["machines"] = own })
			})
		case EndedMeter:
			add(-time.Minute, "a run with the meter", once)
			add(0, "a meter leaves the settings for good", func() error {
				return w.editSettings(func(s section) { delete(s.at("usage", "meters"), "machines") })
			})
			add(day-time.Minute, "a run without the meter", once)
			add(day, "its levels are ended", func() error { return w.endLevels(ctx, "machines") })
		case RestoredRows:
			add(w.moment(0).Add(2*time.Hour).Sub(at), "the application is busy", func() error { return w.exec(ctx, otherWorkSQL) })
			add(0, "rows are deleted", func() error { return w.exec(ctx, deleteRowsSQL) })
			add(30*time.Minute, "a run without the rows", once)
			add(time.Hour, "the rows are restored", func() error { return w.exec(ctx, restoreRowsSQL) })
			add(time.Hour+time.Minute, "a run with the rows", once)
		case AddOn:
			add(0, "the add-on is meant", func() error { return w.confirmAddOn(ctx) })
			add(time.Minute, "a run with the answer", once)
		case Partner:
			add(0, "images and their upscales", func() error { return w.recordImages(ctx) })
			add(time.Minute, "a run with the images", once)
		case Rollback:
			add(0, "a release adds expire_after", func() error { return w.setExpiry(ctx, "8h") })
			add(70*time.Minute, "the release is rolled back", func() error { return w.setExpiry(ctx, "") })
			add(80*time.Minute, "the rollback is meant", func() error { return w.confirmRollback(ctx) })
		case Repeat:
			add(0, "an event is enqueued", func() error { return w.exec(ctx, enqueueSQL, w.lane(), at) })
			add(time.Minute, "a run with the event", once)
			add(2*time.Minute, "the event is repeated", func() error { return w.exec(ctx, repeatSQL, w.lane(), at) })
		}
	}
	return all
}

// endLevels is a person's answer to the question what has become of a meter.
func (w *world) endLevels(ctx context.Context, meter string) error {
	return w.answer(ctx, "a meter that has left", "usage", "end-levels", meter)
}

// answer counts a call for a person, who previews a command and confirms it.
func (w *world) answer(ctx context.Context, call string, args ...string) error {
	w.result.Needed++
	w.result.Calls[call]++
	args = append(args, "--database-url", stage.As(stage.OperatorRole, w.server.URL()))
	var shown struct{ Token string }
	if err := w.ask(ctx, &shown, args...); err != nil {
		return err
	}
	_, err := w.operate(ctx, append(args, "--yes", "--token", shown.Token, "--reason", byPerson)...)
	return err
}

// sayRowsReplace is a person's answer to the question what the rows mean that were restored under new ids.
func (w *world) sayRowsReplace(ctx context.Context) error {
	w.result.Needed++
	w.result.Calls["rows restored under new ids"]++
	return w.deploy(ctx, func(s section) { s.at("usage", "tables", "requests")["reinserted"] = "replaces" })
}

// addPlainLane adds a second lane to the same account, in which the giver pays for the tenant that is handed over.
func (w *world) addPlainLane(ctx context.Context) error {
	const insert = `INSERT INTO weir.customers (tenant_key, exporter, customer) VALUES ($1, $2, $3)`
	if err := w.exec(ctx, insert, handed, plainLane, "cus_"+giver); err != nil {
		return err
	}
	return w.editSettings(func(s section) {
		lanes := s.at("lanes")
		lanes[plainLane] = section{"type": w.lane(), w.lane(): lanes.at(w.lane(), w.lane())}
	})
}

func (w *world) renameLane(s section) {
	const name = "billing"
	lanes := s.at("lanes")
	lanes.at(w.lane())["type"] = w.lane()
	lanes[name] = lanes[w.lane()]
	delete(lanes, w.lane())
	meters := s.at("usage", "meters")
	for meter := range meters {
		meters.at(meter)["lane"] = name
	}
}

func nameAccount(s section) {
	lanes := s.at("lanes")
	for name := range lanes {
		lanes.at(name, "stripe")["account"] = sandbox.DefaultAccount
	}
}

// deploy changes the settings, migrates and runs weir. If weir asks, a person is called, and takes the change back.
func (w *world) deploy(ctx context.Context, change func(section)) error {
	before, err := os.ReadFile(w.settingsFile())
	if err != nil {
		return err
	}
	if err := w.editSettings(change); err != nil {
		return err
	}
	if _, err := w.migrate(ctx); err != nil {
		return err
	}
	w.once(ctx, run{at: w.server.Clock.Now()})
	question, err := w.migrate(ctx) // only a relay learns where a new lane leads
	if question == "" {
		return err
	}
	w.note("weir asks: %s", question)
	w.result.Needed++
	w.result.Calls["doubted settings"]++
	return os.WriteFile(w.settingsFile(), before, 0o600)
}

// migrate applies the settings, and returns what weir asks about them, or "".
func (w *world) migrate(ctx context.Context) (question string, _ error) {
	said, _, err := w.command(ctx, "migrate", "up", "--database-url", w.server.URL())
	_, question, _ = strings.Cut(string(said), "QUESTION: ")
	return question, err
}

// section is a part of weir's settings.
type section map[string]any

// at returns a section below this one, and adds it if it is missing.
func (s section) at(path ...string) section {
	for _, key := range path {
		if s[key] == nil {
			s[key] = section{}
		}
		s = s[key].(section) // the decoder gives a mapping the type of the one above it
	}
	return s
}

func (w *world) settingsFile() string { return filepath.Join(w.server.Folder, "weir.yaml") }

func (w *world) editSettings(change func(section)) error {
	text, err := os.ReadFile(w.settingsFile())
	if err != nil {
		return err
	}
	var s section
	if err := yaml.Unmarshal(text, &s); err != nil {
		return fmt.Errorf("weir's settings: %w", err)
	}
	change(s)
	if text, err = yaml.Marshal(s); err != nil {
		return err
	}
	return os.WriteFile(w.settingsFile(), text, 0o600)
}
