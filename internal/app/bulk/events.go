package bulk

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/usage"
)

// Events is the kind of input whose records are raw usage.
var Events = Kind[usage.Event]{noun: "event", object: "dimensions", put: record}

func record(ctx context.Context, tx pgx.Tx, events []usage.Event) (done landed, err error) {
	recorded, err := usage.Record(ctx, tx, events...)
	var refused *usage.RefusedError
	if err != nil && !errors.As(err, &refused) {
		return landed{}, err
	}
	if refused != nil {
		for _, r := range refused.Events {
			done.refused = append(done.refused, refusal{r.Index, r.Reason.String(), r.Reason == usage.Different})
		}
	}
	done.existing = len(events) - recorded - len(done.refused)
	return done, nil
}

// Identify returns a check for the events of a file. An event without an ID is recognised by its line and the file's
// name, so that a file can be loaded again.
func Identify(name string) func(*Record[usage.Event]) error {
	return func(r *Record[usage.Event]) error {
		e := &r.Item
		switch {
		case e.At.IsZero():
			return errors.New("at is missing: say when it happened, as in 2026-03-01T14:03:07Z")
		case e.ID != "":
		case e.Source != "":
			return errors.New("has a source and no event_id: add the event_id, or leave out both")
		case name == "":
			return errors.New("has no event_id, and standard input has no name by which to recognise the line: add --name")
		default:
			e.Source, e.ID = "import/"+name, fmt.Sprint("line ", r.Line)
		}
		return e.Validate()
	}
}
