package lane

import (
	"fmt"
	"time"

	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

// Key identifies a bucket of a lane: the usage of one customer on one meter in one hour.
type Key struct {
	Mode     string    `json:"mode"`
	Meter    string    `json:"meter"` // event name
	Customer string    `json:"customer"`
	Hour     time.Time `json:"hour"` // its start, UTC
}

// Series is a bucket's key without the hour. One request covers many hours of a series.
type Series struct{ Mode, Meter, Customer string }

// SeriesOf returns the series of a bucket.
func SeriesOf(k Key) Series { return Series{k.Mode, k.Meter, k.Customer} }

// At returns the bucket of an hour, given in Unix seconds.
func (s Series) At(hour int64) Key {
	return Key{s.Mode, s.Meter, s.Customer, time.Unix(hour, 0).UTC()}
}

// HourOf returns the start of t's hour in Unix seconds.
func HourOf(t time.Time) int64 { return t.Unix() - t.Unix()%3600 }

// KeyOf returns the bucket of an entry. That of an unreadable one has no meter, and matches no other.
func KeyOf(e *ledger.Entry) Key { return Series{e.Mode, e.Meter, e.Customer}.At(HourOf(e.At)) }

// Describe names a bucket, for people.
func Describe(k Key) string {
	return fmt.Sprintf("%s on %s, %s", k.Customer, k.Meter, units.Time(k.Hour))
}

// KeySQL is the condition for a row of a bucket, in a statement that gets the arguments of Lane.Args.
const KeySQL = `(exporter, mode, meter, customer, hour) = ($1, $2, $3, $4, $5)`

// Args returns the arguments of a statement about a bucket.
func (l *Lane) Args(k Key, more ...any) []any {
	return append([]any{l.Config.Exporter, k.Mode, k.Meter, k.Customer, k.Hour}, more...)
}

// KeyColumns has the keys of many buckets, for a statement.
type KeyColumns struct {
	modes, meters, customers []string
	hours                    []time.Time
}

// Add appends a key.
func (c *KeyColumns) Add(k Key) {
	c.modes = append(c.modes, k.Mode)
	c.meters = append(c.meters, k.Meter)
	c.customers = append(c.customers, k.Customer)
	c.hours = append(c.hours, k.Hour)
}

// Args returns a lane as $1, the keys as $2 to $5, and more.
func (c *KeyColumns) Args(lane string, more ...any) []any {
	return append([]any{lane, c.modes, c.meters, c.customers, c.hours}, more...)
}

const (
	// KeysSQL has the KeyColumns, and OfKeySQL finds the rows of each by index.
	KeysSQL  = `unnest($2::text[], $3::text[], $4::text[], $5::timestamptz[]) AS k (mode, meter, customer, hour)`
	OfKeySQL = `WHERE (exporter, mode, meter, customer, hour) = ($1, k.mode, k.meter, k.customer, k.hour) OFFSET 0`
)

// MostAhead is more than a provider takes usage before its time.
const MostAhead = 25 * time.Hour
