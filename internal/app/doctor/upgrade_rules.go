package doctor

import (
	"context"
	"maps"
	"net"
	"slices"
	"strings"

	"github.com/weir-relay/weir/internal/app/citus"
	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/app/monitor"
	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/setting"
	"github.com/weir-relay/weir/internal/base/sorted"
	"github.com/weir-relay/weir/internal/billing/count"
	"github.com/weir-relay/weir/internal/billing/follow"
	"github.com/weir-relay/weir/internal/delivery/home"
	"github.com/weir-relay/weir/internal/delivery/outboxtable"
	"github.com/weir-relay/weir/machine"
)

// The schemas of the releases 0.11.0 and 0.12.0.
const (
	release11 = 118
	release12 = 130
)

// upgradeRule is a step, and the condition under which an installation needs it.
type upgradeRule struct {
	upTo int64  // the newest schema that needs it
	find finder // its SQL must work on the schemas from release11 to upTo, in a relay's role
	what string // with %s for what find has found
	fix  string
}

// finder returns the lanes, meters or tables that need a step.
type finder func(context.Context, installation) ([]string, error)

// upgradeRules has every step whose condition weir can see. The others are in CHANGELOG.md.
var upgradeRules = []upgradeRule{
	{release11, lanesWith("stripe.stream", "false"), "lane %s has stream: false, which the manual of 0.11.0 advised",
		"delete that line, so that events beyond Stripe's rate limits go to its meter event stream instead of waiting. " +
			"Keep the line only if weir must never use that stream"},
	{release12, triedByOtherRoute, "lane %s has unfinished items that were first tried with another value of the setting " +
		"stream, and could be billed twice",
		"don't change stream to or from true until those items are sent, and weir queue lists no uncertain item"},
	{release11, lanesWith("stripe.rate", ""),
		"lane %s limits its calls per second with the setting stripe.rate, and now only one relay at a time sends to Stripe",
		"if you have divided that limit among a database's relays, set stripe.rate to the total"},
	{release11, lanesThat(rejectsLater), "lane %s sends in order (the setting order), so an item that the receiver " +
		"refuses is now retried until its attempts are used up, and later items of its order_key wait",
		"to reject such an item at once as before, write reject_statuses: [400, 413, 422]"},
	{release11, lanesThat(ordersByDefault), "lane %s sends to a FIFO queue, and now has order: per_key",
		"to keep no order as before, write order: best_effort"},
	{release11, lanesThat(logsInWithoutTLS), "lane %s logs in at a broker on another host, for which weir now requires TLS",
		"turn TLS on at the broker, or write tls: false if you trust the network"},
	{release11, metersThat(lacksRepeat), "meter %s lacks the setting repeat, which is now required in new databases",
		"add repeat: false. If its rows are levels such as seats, add repeat: true instead. Without that, " +
			"a billing period in which the level doesn't change bills nothing"},
	{release11, metersThat(sharesLevel), "meter %s shares its event with another meter, " +
		"but the provider bills only that event's last value, so its usage will be held unbilled",
		"give each meter its own event, or record their usage under one meter"},
	{release11, removedLevels,
		"the time-weighted meter %s still has levels but is no longer in the settings, so its levels will be held unbilled",
		"put the meter back to bill them, or end them with weir usage end-levels after the upgrade"},
	{release11, zonelessTables,
		"usage.tables.%s has a date or time column without a time zone, for which new databases require the setting time_zone",
		"add time_zone: UTC, which weir has assumed so far, or the zone in which the column is written"},
	{release11, unmatchedRows, "rows of subscriptions.%s that match the where condition of no item will stay pending, " +
		"and so will later rows with the same order_key",
		"if such rows aren't meant to be sent, set unmatched: skip"},
	{release11, rowsOf(otherMappingsSQL),
		"your application enqueues items with the mapping_version %s, and that column now defaults to '1'",
		"keep writing your own value, and don't switch to the default. Otherwise a repeated event is billed twice"},
	{release11, futureCorrections, "the quarantined item %s takes back usage that is dated in the future",
		"give up this item and the item that it corrects, with weir abandon"},
	{release11, outdatedCitus, "the function %s of weir_citus is from another release",
		"run weir migrate citus again after the migration"},

	{release12, keepsLeast, "lane %s has keep: 36d, which an earlier manual advised",
		"delete that line, so that you can still look up the events of a disputed invoice. " +
			"weir now compresses finished items, so they take little space"},
	{release12, unnamedLanes, "lane %s bills in live mode, but the setting home is missing", home.NameAdvice},
	{release12, rowsOf(foreignKeysSQL),
		"the foreign key %s refers to weir's items, so weir couldn't pack (compress) any finished items", "drop the foreign key"},
	{release12, rowsOf(readersSQL), "the view %s reads weir.outbox or weir.deliveries, " +
		"which will no longer have the finished items that weir has packed (compressed)",
		"if the view needs finished usage items, let it read weir.items after the migration"},
	{release12, tablesWithDeletions, "rows of usage.tables.%s get deleted. If a new row has the tenant and time of a " +
		"deleted row that was billed, weir will bill only what exceeds the deleted row, and hold the rest until you decide",
		`in the table's settings, write "reinserted: adds" if such a row is further usage, or "reinserted: replaces" if ` +
			"it corrects the deleted row. Otherwise weir queue will ask you, also about earlier charges that weir has " +
			"taken off the bill as duplicates of deleted rows"},
	{release12, metersThat(lacksSameKey),
		"the time-weighted meter %s has dimensions, and usage will be held unbilled if the same key (such as a " +
			"server's id) gets a level with other dimensions",
		`in the meter's settings, write "same_key: moves" if the new level replaces the earlier one, or "same_key: adds" ` +
			"if both levels are owed, as for replicas"},
	{release12, metersThat(billsUnvouchedRows),
		"meter %s bills a table's existing rows (the setting since), and those rows will be held because another job may have " +
			"reported them",
		"if no other job has reported them, write shadow: false in the meter"},
	{release12, rowsOf(innerJoinsSQL),
		"the view %s has an inner join, and weir will report rows without a match in that join as dropped",
		"to skip them on purpose, write LEFT JOIN and a WHERE. Otherwise have weir read them again with " +
			"weir.bill_escaped(VIEW, 'dropped')"},
}

// installation is the settings and the database that an upgrade begins with.
type installation struct {
	*config.Config
	db *connect.Pool
}

// written returns a setting's value, or "" if it has its default.
func (in installation) written(path string) string {
	if in.Origin(path).Kind == "" {
		return ""
	}
	all := in.Settings()
	return all[slices.IndexFunc(all, func(s config.Setting) bool { return s.Path == path })].Value
}

// keysThat returns the keys of the entries that meet a condition, in their order.
func keysThat[V any](all map[string]V, meets func(string, V) bool) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(all)), func(name string) bool { return !meets(name, all[name]) })
}

// keysFound is keysThat for a condition that asks the database.
func keysFound[V any](all map[string]V, meets func(string, V) (bool, error)) (found []string, _ error) {
	for name, entry := range sorted.Map(all) {
		yes, err := meets(name, entry)
		if err != nil {
			return nil, err
		}
		if yes {
			found = append(found, name)
		}
	}
	return found, nil
}

func lanesThat(meets func(in installation, at string, l *config.Lane) bool) finder {
	return func(_ context.Context, in installation) ([]string, error) {
		return keysThat(in.Lanes, func(name string, l *config.Lane) bool { return meets(in, "lanes."+name+".", l) }), nil
	}
}

// lanesWith finds the lanes that write a setting of their type with a value, or with any for "".
func lanesWith(key, value string) finder {
	return lanesThat(func(in installation, at string, l *config.Lane) bool {
		got := in.written(at + key)
		return strings.HasPrefix(key, l.Type+".") && got != "" && (value == "" || got == value)
	})
}

func metersThat(meets func(in installation, name string, m count.Meter) bool) finder {
	return func(_ context.Context, in installation) ([]string, error) {
		return keysThat(in.Usage.Meters, func(name string, m count.Meter) bool { return meets(in, name, m) }), nil
	}
}

func rowsOf(sql string) finder {
	return func(ctx context.Context, in installation) ([]string, error) {
		return fetch.Values[string](ctx, in.db, "look for the upgrade's steps", sql)
	}
}

func rejectsLater(in installation, at string, l *config.Lane) bool {
	return l.Type == "webhook" && l.Order != machine.BestEffort && in.written(at+"webhook.reject_statuses") == ""
}

func ordersByDefault(in installation, at string, l *config.Lane) bool {
	return l.Order != machine.BestEffort && in.written(at+"order") == ""
}

func keepsLeast(_ context.Context, in installation) ([]string, error) {
	return keysThat(in.Lanes, func(name string, l *config.Lane) bool { return in.Bills(name) && l.Keep == config.LeastKeep }), nil
}

func logsInWithoutTLS(in installation, at string, l *config.Lane) bool {
	writes := func(keys ...string) bool {
		return slices.ContainsFunc(keys, func(key string) bool { return in.Origin(at+l.Type+"."+key).Kind != "" })
	}
	isRemote := func(server string) bool {
		host, _, _ := net.SplitHostPort(strings.TrimPrefix(server, "nats://"))
		return server != "" && !strings.HasPrefix(server, "tls://") && !setting.Loopback(host)
	}
	servers := in.written(at+l.Type+".brokers") + in.written(at+l.Type+".servers")
	sasl := in.written(at + l.Type + ".sasl")
	logsIn := sasl != "" && sasl != "none" || writes("password", "password_file", "credentials", "credentials_file")
	return logsIn && !writes("tls", "ca", "ca_file", "certificate", "certificate_file") &&
		slices.ContainsFunc(strings.Split(servers, ", "), isRemote)
}

func lacksRepeat(in installation, name string, _ count.Meter) bool { return in.KeepsRepeat(name) }
func sharesLevel(in installation, name string, _ count.Meter) bool { return in.SharesLevel(name) }

func lacksSameKey(in installation, name string, m count.Meter) bool {
	return m.Aggregate == "time_weighted" && len(m.Dimensions) > 0 && in.MeterAnswers().SameKey[name] == ""
}

func billsUnvouchedRows(in installation, name string, _ count.Meter) bool {
	hasSince := func(_ string, t follow.Table) bool { return !t.Meters[name].Since.IsZero() }
	return len(keysThat(in.Usage.Tables, hasSince)) > 0 && slices.Contains(in.MeterAnswers().Unvouched, name)
}

func unmatchedRows(_ context.Context, in installation) ([]string, error) {
	takesAll := func(_ string, item outboxtable.Item) bool { return item.Where == "" }
	return keysThat(in.Subscriptions, func(name string, t outboxtable.Entry) bool {
		return in.written("subscriptions."+name+".unmatched") == "" && len(keysThat(t.Items, takesAll)) == 0
	}), nil
}

func triedByOtherRoute(ctx context.Context, in installation) ([]string, error) {
	return keysFound(in.Lanes, func(name string, _ *config.Lane) (bool, error) {
		usual, hasRoutes := in.UsualRoute(name)
		if !hasRoutes {
			return false, nil
		}
		items, err := monitor.TriedByOtherRoute(ctx, in.db, name, usual, in.Billing(name).Remembers)
		return items > 0, err
	})
}

func unnamedLanes(ctx context.Context, in installation) ([]string, error) {
	return keysFound(in.Lanes, func(name string, _ *config.Lane) (bool, error) {
		if in.Home != "" || !in.Bills(name) {
			return false, nil
		}
		return home.BillsUnnamed(ctx, in.db, []string{name})
	})
}

func futureCorrections(ctx context.Context, in installation) ([]string, error) {
	return monitor.FutureCorrections(ctx, in.db)
}

func outdatedCitus(ctx context.Context, in installation) ([]string, error) {
	node, err := citus.Look(ctx, in.db)
	if node == nil || node.Worker == "" {
		return nil, err
	}
	return node.Outdated, nil
}

func removedLevels(ctx context.Context, in installation) ([]string, error) {
	if in.File() == "" { // only a file has meters
		return nil, nil
	}
	stored, err := monitor.MetersWithLevels(ctx, in.db)
	return slices.DeleteFunc(stored, func(name string) bool { return in.Usage.Meters[name].Aggregate != "" }), err
}

// relationSQL finds the table $1 without privileges on its schema.
const relationSQL = `
SELECT c.oid
  FROM pg_class c
  JOIN pg_namespace n ON n.oid = c.relnamespace
 WHERE ARRAY[n.nspname, c.relname]::text[] = parse_ident($1)`

// zonelessSQL is whether the SQL $2 names a column of the table $1 that has no zone.
const zonelessSQL = `
SELECT EXISTS (SELECT FROM pg_attribute
                WHERE attrelid = (` + relationSQL + `)
                  AND atttypid IN ('date'::regtype, 'timestamp'::regtype)
                  AND lower(attname) = ANY (regexp_split_to_array(lower($2), '\W+')))`

func zonelessTables(ctx context.Context, in installation) ([]string, error) {
	return keysFound(in.Usage.Tables, func(name string, t follow.Table) (bool, error) {
		if t.TimeZone != "" {
			return false, nil
		}
		times := strings.Join([]string{t.At, t.Until, t.Day, t.PeriodStart, t.PeriodEnd}, " ")
		return fetch.Value[bool](ctx, in.db, "look for times without a zone", zonelessSQL, t.Relation(name), times)
	})
}

// deletionsSQL is whether Postgres's statistics count deleted rows in the table $1 or its partitions.
const deletionsSQL = `
SELECT EXISTS (SELECT FROM (` + relationSQL + `) f LEFT JOIN pg_partition_tree(f.oid) p ON true
                WHERE pg_stat_get_tuples_deleted(coalesce(p.relid::oid, f.oid)) > 0)`

func tablesWithDeletions(ctx context.Context, in installation) ([]string, error) {
	return keysFound(in.Usage.Tables, func(name string, t follow.Table) (bool, error) {
		if t.Reinserted+t.Until != "" || t.At+t.Day+t.PeriodStart == "" { // it has the answer, or takes none
			return false, nil
		}
		if repeats, err := monitor.HasRepeats(ctx, in.db, name); repeats || err != nil {
			return repeats, err
		}
		return fetch.Value[bool](ctx, in.db, "look for deleted rows", deletionsSQL, t.Relation(name))
	})
}

const otherMappingsSQL = `
SELECT DISTINCT quote_literal(mapping_version)
  FROM (SELECT mapping_version, subject_kind FROM weir.outbox ORDER BY id DESC LIMIT 10000) latest
 WHERE mapping_version <> '1' AND subject_kind NOT IN ('window', 'adjustment')
 ORDER BY 1`

const foreignKeysSQL = `
SELECT format('%I of %s', conname, conrelid::regclass)
  FROM pg_constraint
 WHERE contype = 'f' AND confrelid IN ('weir.outbox'::regclass, 'weir.deliveries'::regclass) AND conparentid = 0
   AND connamespace <> 'weir'::regnamespace
 ORDER BY 1`

const readersSQL = `
SELECT DISTINCT c.oid::regclass::text
  FROM pg_depend d
  JOIN pg_rewrite r ON d.classid = 'pg_rewrite'::regclass AND r.oid = d.objid
  JOIN pg_class c ON c.oid = r.ev_class AND c.relnamespace <> 'weir'::regnamespace
 WHERE d.refclassid = 'pg_class'::regclass AND d.refobjid IN ('weir.outbox'::regclass, 'weir.deliveries'::regclass)
 ORDER BY 1`

const innerJoinsSQL = `
SELECT 'weir.' || viewname
  FROM pg_views
 WHERE schemaname = 'weir' AND viewname ~ '^(source|subscription)_' AND definition ~ '(?<!LEFT|FULL|CROSS) JOIN '
 ORDER BY 1`
