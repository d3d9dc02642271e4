package propose

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/weir-relay/weir/internal/billing/attach"
	"github.com/weir-relay/weir/internal/billing/follow"
	"github.com/weir-relay/weir/internal/delivery/action"
)

// entryName returns the name of the table's entry in usage.tables. An entry that exists keeps its name.
func (p *Proposal) entryName() string {
	var existing string
	for name, t := range p.site.Followed {
		if t.Relation(name) == p.TableSQL {
			existing = max(existing, name)
		}
	}
	return cmp.Or(p.Source, existing, attach.SourceName(p.table.Name))
}

// Follow sets Entry and Followed, after checking the answers against the table.
func (p *Proposal) Follow(ctx context.Context, db attach.Queryer) (err error) {
	p.Entry = p.entryName()
	old, exists := p.site.Followed[p.Entry]
	if exists && old.Relation(p.Entry) != p.TableSQL {
		return action.Inputf("the entry usage.tables.%s already exists for another table: choose another name with --name",
			p.Entry)
	}
	since, err := time.Parse(time.RFC3339, p.Since)
	if err != nil {
		since, err = time.Parse(time.DateOnly, cmp.Or(p.Since, "0001-01-01"))
	}
	if err != nil {
		return action.Inputf("--since %s: write a date in UTC, or a time such as 2026-03-01T00:00:00Z", p.Since)
	}
	where := cmp.Or(p.Final, p.Where)
	if p.Final != "" && p.Where != "" && !strings.HasSuffix(p.Final, " IS NOT NULL AND ("+p.Where+")") {
		where = "(" + p.Final + ") AND (" + p.Where + ")"
	}
	sql := func(given string) string {
		if col := p.table.column(given); col != nil {
			return col.SQL
		}
		if given != "" && err == nil {
			given, err = attach.Qualify(ctx, db, p.TableSQL, given)
		}
		_, alias, _ := strings.Cut(p.TableSQL, ".") // a trigger's rows have no schema
		return strings.ReplaceAll(given, p.TableSQL+".", alias+".")
	}
	p.Followed = follow.Table{Table: p.TableSQL, Rows: p.Rows, Tenant: sql(p.TenantSQL), At: sql(p.At),
		Day: sql(p.Day), PeriodStart: sql(p.PeriodStart), PeriodEnd: sql(p.PeriodEnd),
		Until: sql(p.Until), TimeZone: p.TimeZone, Where: sql(where), Meters: map[string]follow.Meter{}}
	o := attach.Options{Meters: map[string]string{}, Where: where,
		Mapping: map[string]string{"tenant_key": p.TenantSQL, "at": cmp.Or(p.At, "now()"), "dimensions": "'{}'::jsonb"}}
	if p.atLacksZone {
		o.TimeZone = cmp.Or(p.TimeZone, old.TimeZone, "UTC")
	}
	for _, m := range p.Meters {
		p.Followed.Meters[m.Name] = follow.Meter{Value: sql(m.Value), Key: sql(p.Key), Since: since}
		o.Meters[m.Name] = m.Value
	}
	times := Flags("--day", p.Followed.Day,
		"--period-start", p.Followed.PeriodStart, "--period-end", p.Followed.PeriodEnd)
	for pair := range slices.Chunk(times, 2) {
		const query = "SELECT EXISTS (SELECT (%s\n)::timestamptz FROM %s LIMIT 0)"
		if err := db.QueryRow(ctx, fmt.Sprintf(query, pair[1], p.TableSQL)).Scan(new(bool)); err != nil {
			return action.Inputf("%s needs a date or a time: %s", pair[0], err.Error())
		}
	}
	return cmp.Or(attach.Check(ctx, db, p.TableSQL, o), err)
}

// RemoveTable removes an entry of usage.tables from a configuration file.
func RemoveTable(path, name string) error {
	text, err := os.ReadFile(path)
	var file yaml.Node
	if err := cmp.Or(err, yaml.Unmarshal(text, &file)); err != nil {
		return err
	}
	for _, root := range file.Content {
		tables := entry(entry(root, "usage", ""), "tables", "")
		if i := slices.IndexFunc(tables.Content, func(n *yaml.Node) bool { return n.Value == name }); i >= 0 {
			tables.Content = slices.Delete(tables.Content, i, i+2)
			changed, err := encode(&file)
			if err != nil {
				return err
			}
			return os.WriteFile(path, []byte(changed), 0o644)
		}
	}
	return errors.New("the entry isn't in this file")
}

// addTable adds what usage.tables lacks, and reports whether there was anything.
func (p *Proposal) addTable(usage *yaml.Node) (added bool) {
	t := p.Followed
	own := entry(entry(usage, "tables", "Your tables whose rows weir bills. After you change this section, "+
		"run weir migrate up."), p.Entry, "")
	if own.IsZero() {
		for pair := range slices.Chunk(Flags("table", t.Table, "rows", t.Rows, "tenant", t.Tenant, "at", t.At,
			"day", t.Day, "period_start", t.PeriodStart, "period_end", t.PeriodEnd,
			"until", t.Until, "time_zone", t.TimeZone, "where", t.Where), 2) {
			set(own, pair[0], pair[1], "")
		}
	}
	for _, m := range p.Meters {
		if node := entry(entry(own, "meters", ""), m.Name, ""); node.IsZero() {
			added = true
			set(node, "value", t.Meters[m.Name].Value, "")
			if p.Key != "" {
				set(node, "key", t.Meters[m.Name].Key, "")
			}
			if p.Since != "" {
				set(node, "since", t.Meters[m.Name].Since.Format(time.RFC3339Nano), "")
			}
		}
	}
	return added
}
