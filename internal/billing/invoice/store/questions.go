package store

import (
	"context"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/delivery/sums/freeusage"
	"github.com/weir-relay/weir/machine"
)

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

const openQuestionsSQL = `
SELECT id, meter, facts #> '{Question,kind}'
  FROM (SELECT * FROM weir.invoice_lines WHERE unsettled OFFSET 0) l
 WHERE exporter = $1 AND facts ? 'Question'`

const answerSQL = emptySQL + ` WHERE id = ANY ($1) AND carries = 0 AND written_off = 0`

// EndQuestions empties the gaps whose question has an answer, unless something was decided about them.
func EndQuestions(ctx context.Context, db machine.DB, lane string, answers freeusage.Answers) error {
	var answered []int64
	var id int64
	var meter string
	var kind freeusage.Kind
	err := fetch.Rows(ctx, db, "read invoice lines", openQuestionsSQL, lane).Each([]any{&id, &meter, &kind}, func() error {
		if answers.Cover(kind, meter) {
			answered = append(answered, id)
		}
		kind = freeusage.Kind{}
		return nil
	})
	if err != nil {
		return err
	}
	_, err = db.Exec(ctx, answerSQL, answered)
	return fetch.Wrap("note usage that is free", err)
}
