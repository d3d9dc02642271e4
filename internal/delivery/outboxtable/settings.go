// Package outboxtable makes a database agree with those entries of the setting subscriptions that name a table, and
// warns where such a table or its settings will disappoint. Package subscription moves the rows.
//
//	settings ──weir.configure_outbox_tables──▶ weir.outbox_tables, and the publication weir_inserts
//
// SQL functions do the work, so another migration tool can apply the same settings. Relays go by what the database has:
// they use their own settings only to find an entry, for its interval, and to wait while those aren't applied.
//
// # Invariants
//
//   - No row is moved under a table, a condition, a where or a mark that a person hasn't confirmed.
//   - No object depends on a column of the application's, and nothing is added to its schemas.
package outboxtable

import (
	"cmp"
	"encoding/json"
	"maps"
	"regexp"
	"strings"

	"github.com/weir-relay/weir/internal/base/setting"
	"github.com/weir-relay/weir/internal/base/sorted"
	"github.com/weir-relay/weir/internal/delivery/subscription"
)

// Settings is the section subscriptions. If it is nil, a database stays as it is.
type Settings map[string]Entry

// Entry is one subscription. Without Table it has a mark and a view, and only the fields of subscription.Config.
type Entry struct {
	subscription.Config
	// Your own outbox table, with its schema, as in public.event_outbox. weir moves its pending rows: it copies them
	// into weir.outbox as items, and then marks or deletes them. A partitioned table needs only one entry. Empty: the
	// entry is for a table that weir reads through an added column (a mark) and a view, and interval is its only
	// setting.
	Table string `yaml:"table"`
	// SQL condition for the rows that are still to be sent, as in status = 'pending'. In all SQL of this section, write
	// other tables, functions and types with their schema. Empty: all rows, which needs after_move: delete.
	Pending string `yaml:"pending" form:"sql"`
	// SQL expression for the order in which rows become items, such as a serial id. If rows of one transaction have the
	// same value, they keep the order in which they were inserted.
	OrderBy string `yaml:"order_by" form:"sql"`
	// SQL expression for the items' order_key, such as an aggregate's id. If a row can't become an item, later rows
	// with the same order_key wait behind it. Empty: rows don't wait for each other.
	OrderKey string `yaml:"order_key" form:"sql"`
	// What weir does with a row once it has made the row's items. delete deletes the row. set, followed by the
	// assignments of an UPDATE, marks it, as in set status = 'sent'.
	AfterMove string `yaml:"after_move" form:"sql"`
	// SQL expression whose value is different for each row, and never used again. It names the row in reports, and is
	// part of the identity (unique key) of the row's items. A row with the same key and the same items as an earlier
	// row counts as a repeat, and isn't sent. Empty: the primary key; weir then watches whether its sequence is
	// restarted.
	Key string `yaml:"key" form:"sql"`
	// Raise this number after keys were used again, as when the table's sequence was restarted. From 2 on, it is part
	// of the items' subject_ref. A pending row with a reused key is then sent as a new event, unless weir recognises it
	// as a row that was already sent. 0 is the same as 1.
	KeyVersion int `yaml:"key_version"`
	// What weir does with a row that meets the where condition of none of the items. hold: the row stays pending. skip:
	// the row is marked or deleted, and never sent. Empty: hold.
	Unmatched string `yaml:"unmatched" oneof:"hold skip"`
	// Time zone in which weir reads timestamps without a zone, such as America/Los_Angeles. Empty: UTC.
	TimeZone string          `yaml:"time_zone"`
	Items    map[string]Item `yaml:"items"`

	database *string // see AmongSeveral
}

// Item is one of the items that a row becomes.
type Item struct {
	// Lane (destination) to which the item is sent. Empty: the lane with the same name as this entry of items.
	Lane string `yaml:"lane"`
	// SQL condition for the rows from which weir makes this item. The setting unmatched says what happens to a row that
	// gets no item at all.
	Where string `yaml:"where" form:"sql"`
	// SQL expression for the item's payload, a JSON object. Empty: the column payload.
	Payload string `yaml:"payload" form:"sql"`
	// SQL expression for the item's tenant: the account in your application that it belongs to. Empty: the order_key.
	TenantKey string `yaml:"tenant_key" form:"sql"`
	// SQL expression for the item's kind, such as an event type. A lane can choose the topic by it. Empty: 'usage'.
	SubjectKind string `yaml:"subject_kind" form:"sql"`
	// SQL expression for your own id of the event, by which weir recognises a repeat. Empty: the table's name and the
	// row's key, as in public.event_outbox:17, followed by the item's name if that differs from its lane's. With
	// several databases, a newly added table also gets the database's label in front.
	SubjectRef string `yaml:"subject_ref" form:"sql"`
	// The items' mode, live or test. In a lane to a billing provider, it is required, and must be the mode of the
	// lane's API key. In other lanes, empty means live.
	Mode string `yaml:"mode" oneof:"live test"`
	// The items' mapping_version, as plain text and not SQL. It is part of an item's identity (unique key), so after
	// you change it, weir doesn't recognise repeats of rows that it sent before. Empty: 1.
	MappingVersion string `yaml:"mapping_version"`
	// SQL expression for the account at the billing provider that the item is for. Empty: the API key's own account.
	DestinationAccount string `yaml:"destination_account" form:"sql"`
	// SQL expression for the W3C trace context of the code that inserted the row. Empty: none.
	Traceparent string `yaml:"traceparent" form:"sql"`

	forProvider bool   // see NoteProviders
	ownMode     string // see InTestMode
}

var (
	qualified   = regexp.MustCompile(`^([\pL\d_$]+|("[^"]*")+)\.([\pL\d_$]+|("[^"]*")+)$`)
	laneName    = regexp.MustCompile(`^[a-z][a-z0-9_]{0,62}$`)
	place       = regexp.MustCompile(`^(UTC|\w+/.+)?$`)
	assignments = regexp.MustCompile(`(?is)^\s*set\s+(\S.*)$`)
)

// deletes reports whether a moved row is deleted.
func (e Entry) deletes() bool { return strings.EqualFold(strings.TrimSpace(e.AfterMove), "delete") }

// Validate checks all but the SQL, which only a database can. lanes has each lane, and whether it sends to a billing provider.
func (s Settings) Validate(lanes map[string]bool) setting.Problems {
	common := map[string]subscription.Config{}
	for name, e := range s {
		common[name] = e.Config
	}
	wrong := subscription.Validate(common)
	taken := map[[2]string]bool{}
	for name, e := range sorted.Map(s) {
		at := setting.Path("subscriptions." + name)
		if e.Table == "" {
			others := e.Pending + e.OrderBy + e.OrderKey + e.AfterMove + e.Key + e.TimeZone + e.Unmatched
			wrong.Check(others == "" && e.KeyVersion == 0 && len(e.Items) == 0, at+".table", "is missing: name the table, as in public.event_outbox")
			continue
		}
		e.validate(&wrong, at, lanes)
		rows := [2]string{e.Table, e.Pending}
		wrong.Check(!taken[rows], at, "another entry takes the same rows, and each row would go to only one of the two "+
			"entries: keep one entry, and give it an item for each lane, as in items: {events: {}, hooks: {}}")
		taken[rows] = true
	}
	return wrong
}

func (e Entry) validate(wrong *setting.Problems, at setting.Path, lanes map[string]bool) {
	marks := assignments.MatchString(e.AfterMove)
	wrong.Check(qualified.MatchString(e.Table), at+".table", "write it with its schema, as in public.event_outbox")
	wrong.Check(e.OrderBy != "", at+".order_by", "is missing: name a column that rises with each insert, such as a serial id")
	wrong.Check(marks || e.deletes(), at+".after_move", "write delete, or the change that marks a row, as in set status = 'sent'")
	wrong.Check(!marks || e.Pending != "", at+".pending", "is missing: say which rows aren't marked yet, as in status = 'pending'")
	wrong.Check(place.MatchString(e.TimeZone), at+".time_zone", "write UTC, or a place such as Europe/Paris")
	wrong.Check(e.KeyVersion >= 0, at+".key_version", "is negative: write 2 or more, or leave it out")
	wrong.Check(len(e.Items) > 0, at+".items", "is missing: name the lane that sends the rows, as in items: {events: {}}")
	for name, item := range sorted.Map(e.Items) {
		at := at + setting.Path(".items."+name)
		wrong.Check(laneName.MatchString(name), at, "use a name of up to 63 small letters, digits and _")
		bills, known := lanes[cmp.Or(item.Lane, name)]
		wrong.Check(known, at+".lane", "there is no lane %s: give the item the name of one of your lanes, or set its lane",
			cmp.Or(item.Lane, name))
		wrong.Check(!bills || item.Mode != "", at+".mode", "is missing: write live or test, to match the lane's API key")
		wrong.Check(item.TenantKey != "" || e.OrderKey != "", at+".tenant_key",
			"is missing: name the column that says whose row it is, or write a text in single quotes")
		wrong.Check(len(item.MappingVersion) <= 63, at+".mapping_version", "has more than 63 characters: shorten it")
	}
}

// stored is an entry with its defaults, as weir.outbox_tables keeps it.
type stored struct {
	Table    string       `json:"table"`
	Pending  string       `json:"pending"`
	OrderBy  string       `json:"order_by"`
	OrderKey string       `json:"order_key"`
	Set      string       `json:"set,omitempty"` // "": rows are deleted
	Key      string       `json:"key,omitempty"` // "": the primary key
	TimeZone string       `json:"time_zone"`
	Items    []storedItem `json:"items"`

	KeyVersion int     `json:"key_version,omitempty"`
	Unmatched  string  `json:"unmatched,omitempty"`
	Database   *string `json:"database,omitempty"` // isn't stored, but may become the column origin
}

type storedItem struct {
	Name               string `json:"name"`
	Lane               string `json:"lane"`
	Where              string `json:"where"`
	Payload            string `json:"payload"`
	TenantKey          string `json:"tenant_key"`
	SubjectKind        string `json:"subject_kind"`
	SubjectRef         string `json:"subject_ref,omitempty"` // "": the table, the key and Suffix
	Suffix             string `json:"suffix"`
	Mode               string `json:"mode"`
	MappingVersion     string `json:"mapping_version"`
	DestinationAccount string `json:"destination_account"`
	Traceparent        string `json:"traceparent"`

	ForProvider bool   `json:"for_provider,omitempty"` // its lane sends to a billing provider, so the payload is usage
	OwnMode     string `json:"own_mode,omitempty"`     // the mode of the settings, if weir test reset has replaced it
}

func (e Entry) stored() stored {
	s := stored{
		Table:    e.Table,
		Pending:  cmp.Or(e.Pending, "true"),
		OrderBy:  e.OrderBy,
		OrderKey: cmp.Or(e.OrderKey, "NULL"),
		Key:      e.Key,
		TimeZone: cmp.Or(e.TimeZone, "UTC"),

		Unmatched: e.Unmatched,
		Database:  e.database,
	}
	if e.KeyVersion > 1 {
		s.KeyVersion = e.KeyVersion
	}
	if !e.deletes() {
		s.Set = assignments.ReplaceAllString(e.AfterMove, "$1")
	}
	for name, item := range sorted.Map(e.Items) {
		one := storedItem{
			Name:               name,
			Lane:               cmp.Or(item.Lane, name),
			Where:              cmp.Or(item.Where, "true"),
			Payload:            cmp.Or(item.Payload, "payload"),
			TenantKey:          cmp.Or(item.TenantKey, e.OrderKey),
			SubjectKind:        cmp.Or(item.SubjectKind, "'usage'"),
			SubjectRef:         item.SubjectRef,
			Mode:               cmp.Or(item.Mode, "live"),
			MappingVersion:     cmp.Or(item.MappingVersion, "1"),
			DestinationAccount: cmp.Or(item.DestinationAccount, "''"),
			Traceparent:        cmp.Or(item.Traceparent, "NULL"),

			ForProvider: item.forProvider,
			OwnMode:     item.ownMode,
		}
		if one.Lane != name {
			one.Suffix = ":" + name
		}
		s.Items = append(s.Items, one)
	}
	return s
}

// Tables returns the entries that name a table.
func (s Settings) Tables() Settings {
	tables := Settings{}
	for name, e := range s {
		if e.Table != "" {
			tables[name] = e
		}
	}
	return tables
}

// NoteProviders marks the items whose lanes send to a billing provider. Their times get the entry's zone, and a preview
// checks their payloads.
func (s Settings) NoteProviders(bills func(lane string) bool) {
	for _, e := range s {
		for name, item := range e.Items {
			item.forProvider = bills(cmp.Or(item.Lane, name))
			e.Items[name] = item
		}
	}
}

// AmongSeveral returns the settings for one of several databases. Entries that it doesn't have yet will begin their
// references with the label, or with a random text if that is "".
func (s Settings) AmongSeveral(label string) Settings {
	changed := maps.Clone(s)
	for name, e := range changed {
		e.database = &label
		changed[name] = e
	}
	return changed
}

// InTestMode returns the settings with the mode test for all items. A live item would mark a test database as production's.
func (s Settings) InTestMode() Settings {
	changed := maps.Clone(s)
	for name, e := range changed {
		e.Items = maps.Clone(e.Items)
		for itemName, item := range e.Items {
			if item.Mode != "test" {
				item.ownMode = cmp.Or(item.Mode, "live")
			}
			item.Mode = "test"
			e.Items[itemName] = item
		}
		changed[name] = e
	}
	return changed
}

// document returns the argument of weir.configure_outbox_tables.
func (s Settings) document() string {
	all := map[string]stored{}
	for name, e := range s.Tables() {
		all[name] = e.stored()
	}
	var text strings.Builder
	encoder := json.NewEncoder(&text)
	encoder.SetEscapeHTML(false) // people read it in weir migrate sql
	encoder.SetIndent("", "  ")
	_ = encoder.Encode(all) // it has only texts
	return text.String()
}
