package subscription

import "testing"

// Relays of release 0.8.0 say by their arguments to weir.move_next which way they mean.
func TestMoveNextLeadsToEachWay(t *testing.T) {
	w := outbox(t).plain()
	moves := func(arguments, want string) {
		t.Helper()
		w.has(`SELECT concat_ws(' ', outcome, reached, CASE WHEN usual THEN 'usual' WHEN wasted_pages IS NULL THEN 'looked up' ELSE 'searched' END)
			FROM weir.move_next('events', `+arguments+`) WHERE relation = 'outbox'::regclass`, want)
	}
	w.exec(`SELECT emit('a', 1)`)
	moves(`usual => true`, "done 1 usual")

	known := `crowded => true, known_basis => '` + w.text(`SELECT basis FROM weir.move_next('events', crowded => true)`) + `', `
	w.exec(`SELECT emit('a', n) FROM generate_series(2, 5) n`)
	moves(known+`announced => '{}'`, "done 0 looked up")
	moves(known+`announced => '{2}'`, "done 1 looked up")
	moves(known+`announced => '{3}', unannounced => NULL`, "more 1 looked up")
	moves(known+`announced => '{4}', unannounced => '{3}'`, "done 2 searched") // that transaction has ended

	w.exec(`SELECT emit('a', 6), emit('b', 7)`)
	commit := w.open(`SELECT FROM outbox WHERE id = 7 FOR UPDATE`)
	moves(`usual => true`, "done 2 searched")
	commit()
	w.retryHeld()
	w.sends(numbers(1, 7))
}
