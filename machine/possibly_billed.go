package machine

import "github.com/weir-relay/weir/internal/delivery/lostcommits"

// This file has the SQL that tells when the provider may have billed an item differently from what its state suggests.

// gapsSQL reads Home.Gaps: the periods in which other copies of the database may have sent items. A copy that hasn't
// been adopted as the home yet has no record of its own gap, so for such a copy the gap covers all time.
const gapsSQL = `coalesce((SELECT CASE WHEN pg_is_in_recovery() THEN gaps WHEN NOT copied AND history = ` + HistorySQL + ` THEN gaps END
                   FROM weir.home), '{(,)}')`

// lostSQL reads Home.Lost.
const lostSQL = `coalesce((SELECT range_agg(g) FROM weir.home, unnest(gaps) g WHERE one AND NOT lower_inf(g)), '{}')`

// These are conditions from sql/history.sql, for statements that read the gaps from weir.home instead of a parameter.
var (
	unseenAttemptSQL = expand("unseen_attempt", variant{gaps: true}, map[string]string{"gaps": gapsSQL, "lost": lostSQL})
	exposedSQL       = expand("exposed", variant{}, map[string]string{"lost": lostSQL})
)

// billedSQL selects the last four columns of a Record. UnseenAttemptAt comes from the same expression that the claim
// uses, so that a preview shows what a claim would do.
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
