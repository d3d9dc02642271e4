package machine

import "github.com/weir-relay/weir/internal/delivery/lostcommits"

// This file reads what the provider may have billed otherwise than the items' states say.

// gapsSQL are the times in which other copies of the database may have sent items. A copy that isn't adopted yet has no
// record of its gap, so all times count.
const gapsSQL = `coalesce((SELECT CASE WHEN pg_is_in_recovery() THEN gaps WHEN NOT copied AND history = ` + HistorySQL + ` THEN gaps END
                   FROM weir.home), '{(,)}')`

// lostSQL is Home.Lost.
const lostSQL = `coalesce((SELECT range_agg(g) FROM weir.home, unnest(gaps) g WHERE one AND NOT lower_inf(g)), '{}')`

// These are parts of sql/history.sql, for statements that read the gaps from weir.home.
var (
	unseenAttemptSQL = expand("unseen_attempt", variant{gaps: true}, map[string]string{"gaps": gapsSQL, "lost": lostSQL})
	exposedSQL       = expand("exposed", variant{}, map[string]string{"lost": lostSQL})
)

// billedSQL are the last columns of a Record. The time of an unseen attempt comes from the claim's own expression, so
// that a preview and a claim agree.
var billedSQL = `CASE WHEN d.first_attempt_at IS NULL AND d.state IN ('pending', 'quarantined')
            THEN ` + unseenAttemptSQL + ` END AS unseen_attempt_at,
       CASE WHEN d.state = 'rejected'
            THEN (SELECT bool_or(` + lostcommits.BasisSQL + ` = 'word')
                    FROM weir.operations p
                   WHERE p.item_id = d.id AND p.action = 'recover' AND p.to_state = 'rejected') END IS TRUE AS rejected_on_word,
       CASE WHEN d.abandoned_at IS NOT NULL
            THEN (SELECT true FROM weir.operations p
                   WHERE p.item_id = d.id AND p.action = 'replace' AND p.to_state = 'quarantined' LIMIT 1) END IS TRUE AS replaced,
       CASE WHEN d.state = 'uncertain' THEN ` + exposedSQL + ` ELSE ` + lostcommits.SQL + ` END IS TRUE AS in_doubt`
