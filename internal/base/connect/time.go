package connect

import (
	"context"
	"errors"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/weir-relay/weir/internal/base/crash"
)

// readableTimes makes a connection read every timestamptz as a time that JSON can hold: between earliest and latest.
func readableTimes(_ context.Context, conn *pgx.Conn) error {
	defer crash.End()
	conn.TypeMap().RegisterType(&pgtype.Type{Name: "timestamptz", OID: pgtype.TimestamptzOID, Codec: &timeCodec{}})
	return nil
}

// These are the limits of JSON, and so of weir's output. Postgres also has infinity, the years BC and those after 9999.
// A single row with such a time would fail a whole response, so weir reads it as the nearest limit.
var (
	earliest = time.Date(1, 1, 1, 0, 0, 0, 0, time.UTC)
	latest   = time.Date(9999, 12, 31, 0, 0, 0, 0, time.UTC) // in every zone
)

type timeCodec struct{ pgtype.TimestamptzCodec }

// PlanScan implements pgtype.Codec.
func (c *timeCodec) PlanScan(m *pgtype.Map, oid uint32, format int16, target any) pgtype.ScanPlan {
	if _, plain := target.(*time.Time); !plain {
		return c.TimestamptzCodec.PlanScan(m, oid, format, target)
	}
	return timePlan{c.TimestamptzCodec.PlanScan(m, oid, format, new(pgtype.Timestamptz))}
}

type timePlan struct{ read pgtype.ScanPlan }

// Scan implements pgtype.ScanPlan.
func (p timePlan) Scan(src []byte, target any) error {
	var v pgtype.Timestamptz
	if err := p.read.Scan(src, &v); err != nil {
		return err
	}
	switch {
	case !v.Valid:
		return errors.New("cannot scan NULL into *time.Time")
	case v.InfinityModifier == pgtype.Infinity || v.Time.After(latest):
		v.Time = latest
	case v.InfinityModifier == pgtype.NegativeInfinity || v.Time.Before(earliest):
		v.Time = earliest
	}
	*target.(*time.Time) = v.Time
	return nil
}
