package action

import (
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// Each preview here shows the same, as when the amount that was written off is held again.
func TestConfirmationCountsOnce(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, `CREATE TABLE changes ()`)
	change := func(tx pgx.Tx) error {
		_, err := tx.Exec(t.Context(), `INSERT INTO changes DEFAULT VALUES`)
		return err
	}
	done := 0
	for name, run := range map[string]func(*Action) error{
		"commit": func(a *Action) error {
			a.Show(99)
			return a.Commit(t.Context(), db.Pool(), "usage", change)
		},
		"try": func(a *Action) error {
			return a.Try(t.Context(), db.Pool(), "usage", func(tx pgx.Tx) error {
				a.Show(99)
				return change(tx)
			})
		},
	} {
		var tokens []string
		for range 5 {
			preview := &Action{Name: name}
			if err := run(preview); err != nil {
				t.Fatal(err)
			}
			if err := run(&Action{Name: name, Answer: yes(preview.Token)}); err != nil {
				t.Fatalf("%s: %v", name, err)
			}
			done++
			tokens = append(tokens, preview.Token)
			for _, used := range tokens {
				if again := (&Action{Name: name, Answer: yes(used)}); run(again) == nil || again.Done {
					t.Errorf("%s: token %s counts twice", name, used)
				}
			}
		}
	}
	var changes int
	if err := db.Pool().QueryRow(t.Context(), `SELECT count(*) FROM changes`).Scan(&changes); err != nil || changes != done {
		t.Errorf("got %d changes, want %d (error: %v)", changes, done, err)
	}
}

func TestUsedTokenOnlyFinishesItsAction(t *testing.T) {
	db := pgtest.Migrated(t)
	run := func(begun bool, answer Answer) (string, error) {
		a := &Action{Name: "move", Answer: answer}
		a.Show("from a to b")
		if err := a.RenewUnless(t.Context(), begun, db.Pool()); err != nil {
			t.Fatal(err)
		}
		err := a.Commit(t.Context(), db.Pool(), "a tenant", func(pgx.Tx) error { return nil })
		return a.Token, err
	}
	var used []string
	for range 3 {
		token, _ := run(false, Answer{})
		for _, begun := range []bool{false, true, true} {
			if _, err := run(begun, yes(token)); err != nil {
				t.Fatalf("begun %t: %v", begun, err)
			}
		}
		used = append(used, token)
		for _, old := range used {
			if _, err := run(false, yes(old)); err == nil {
				t.Errorf("token %s begins the action twice", old)
			}
		}
	}
}
