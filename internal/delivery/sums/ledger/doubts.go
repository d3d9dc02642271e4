package ledger

// SomeInDoubt selects the first item in doubt of each window and hour, and all others that are in doubt. Where the
// provider doesn't report repeats, a busy window has thousands.
var SomeInDoubt = Selection{name: InDoubt.name, from: joinedSQL + `
 WHERE d.id = ANY (ARRAY(
       SELECT min(d.id)` + InDoubt.from + `
        GROUP BY o.tenant_key, left(o.payload ->> 'timestamp', 13),
                 CASE o.subject_kind WHEN '` + Window + `' THEN rtrim(o.subject_ref, '0123456789') ELSE d.id::text END))`}
