package invoice

import (
	"context"
	"slices"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/core/free"
	"github.com/weir-relay/weir/machine"
)

// FreeTier is what the seller has said about usage without a subscription or a price.
type FreeTier struct {
	Answers free.Answers

	announced bool // see announceAnswers
}

// Question is usage that no invoice will bill, and that nobody has called free or owed.
type Question struct {
	Lane     string
	Answer   string // the entry of usage.unbilled.free that would make it free
	Meter    string
	Customer string // "" for all others together
	Amount   decimal.Decimal
	Lines    int
}

// questionSQL holds for an unsettled line that is one.
const questionSQL = `(facts ? 'Question' AND lacks > carried + written_off)`

const questionsSQL = `
SELECT exporter, answer, meter, CASE WHEN place <= $1 THEN customer ELSE '' END, trim_scale(sum(amount)), sum(lines)::bigint
  FROM (SELECT *, row_number() OVER (PARTITION BY exporter, answer, meter ORDER BY amount DESC, customer) AS place
          FROM (SELECT exporter, facts #>> '{Question,answer}' AS answer, meter, customer,
                       sum(lacks - carried - written_off) AS amount, count(*) AS lines
                  FROM (SELECT * FROM weir.invoice_lines WHERE unsettled OFFSET 0) l
                 WHERE ` + questionSQL + ` AND NOT ` + settlingSQL + `
                 GROUP BY 1, 2, 3, 4) customers) ranked
 GROUP BY 1, 2, 3, 4
 ORDER BY 1, 2, 3, min(place)`

// Questions returns them by answer and meter, each with so many of its largest customers.
func Questions(ctx context.Context, db machine.DB, customers int) ([]Question, error) {
	return fetch.Structs[Question](ctx, db, "add up the usage that no invoice bills", questionsSQL, customers)
}

const announceSQL = `
UPDATE weir.reconcilers
   SET invoices_next_at = now()
 WHERE exporter = $1 AND invoices_next_at > now() + $2::interval
   AND invoices_progress -> 'answered' IS DISTINCT FROM to_jsonb($3::text[])`

// announceAnswers makes a round due if the last one had other answers, unless one is under way. A keeper does that once,
// so whoever restarts the relays with an answer sees the problem end.
func (k *Keeper) announceAnswers(ctx context.Context) {
	if !k.announced {
		_, err := k.DB.Exec(ctx, announceSQL, k.Lane, lease, k.answers())
		k.announced = err == nil // taking the turn says if the database fails
	}
}

// answers never returns nil, which stands for a lane that hasn't been searched for questions.
func (k *Keeper) answers() []string { return append([]string{}, k.Answers...) }

const openQuestionsSQL = `
SELECT id, meter, facts #> '{Question,kind}'
  FROM (SELECT * FROM weir.invoice_lines WHERE unsettled OFFSET 0) l
 WHERE exporter = $1 AND facts ? 'Question'`

const answerSQL = emptySQL + ` WHERE id = ANY ($1) AND carries = 0 AND written_off = 0`

// takeAnswers applies new answers. It ends their questions itself, since a search can't once retention has removed
// items. What is no longer free is left to a search of all customers, which it makes due.
func (r *round) takeAnswers(ctx context.Context) error {
	if r.Answered != nil && slices.Equal(r.Answered, r.Answers) {
		return nil
	}
	var answered []int64
	var id int64
	var meter string
	var kind free.Kind
	err := fetch.Rows(ctx, r.DB, "read invoice lines", openQuestionsSQL, r.Lane).Each([]any{&id, &meter, &kind}, func() error {
		if r.Answers.Cover(kind, meter) {
			answered = append(answered, id)
		}
		kind = free.Kind{}
		return nil
	})
	if err != nil {
		return err
	}
	if _, err := r.DB.Exec(ctx, answerSQL, answered); err != nil {
		return machine.Wrap("note usage that is free", err)
	}
	r.Answered = r.answers()
	r.SweepsUntilListing = -1
	return nil
}
