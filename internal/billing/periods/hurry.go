package periods

import "context"

// A sign-up or a cancellation makes a round due early. On average that happens at most every hurryEvery intervals, and
// hurriesAtOnce times in a row, unless a flush waits for it.
const (
	hurryEvery    = 4
	hurriesAtOnce = 10
)

// hurrySQL leaves alone a round that may be under way.
const hurrySQL = `
UPDATE weir.audits a
   SET next_at = now(),
       result = (result::jsonb || jsonb_build_object(
                 'hurried', greatest((result ->> 'hurried')::timestamptz, now() - $4::interval) + $3::interval))::json
 WHERE kind = $2 AND next_at > now() + interval '1 minute' AND result ->> 'error' IS NULL
   AND EXISTS (SELECT FROM weir.payers y
                WHERE hashtext(y.exporter) = hashtext($1) AND y.noted_at >= a.at AND y.subscribed IS NULL
                  AND (y.customer IS NOT NULL OR isfinite(y.since))
                  AND (((result ->> 'hurried')::timestamptz < now()) IS NOT FALSE
                       OR y.tenant_key IN (SELECT tenant_key FROM weir.flushes WHERE done_at IS NULL AND edge IS NULL)))`

// Hurry makes a round due if the application has changed who pays since the last one, and reports whether it has.
func (l *Learner) Hurry(ctx context.Context) bool {
	every := hurryEvery * l.Interval
	tag, err := l.DB.Exec(ctx, hurrySQL, l.Lane, kind+l.Lane, every, hurriesAtOnce*every)
	return err == nil && tag.RowsAffected() > 0 // the next round says if the database fails
}
