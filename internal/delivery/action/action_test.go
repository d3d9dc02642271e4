package action

import (
	"errors"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

func TestMain(m *testing.M) { pgtest.Main(m) }

func yes(token string) Answer {
	return Answer{Kind: Signed, Yes: true, Given: token, By: machine.Operator{Actor: "ann", Reason: "a test"}}
}

func TestTokenConfirmsOnlyItsActionOnWhatWasShown(t *testing.T) {
	type item struct{ ID, version int }
	shown := []item{{1, 1}}
	preview := Action{Name: "mend"}
	preview.Show(shown)
	token := preview.Token
	for name, tt := range map[string]struct {
		act           Action
		now           []item
		done, refused bool
	}{
		"preview":          {act: Action{Name: "mend"}, now: shown},
		"confirmed":        {act: Action{Name: "mend", Answer: yes(token)}, now: shown, done: true},
		"lower case":       {act: Action{Name: "mend", Answer: yes(strings.ToLower(token))}, now: shown, done: true},
		"another action":   {act: Action{Name: "replace", Answer: yes(token)}, now: shown, refused: true},
		"another database": {act: Action{Name: "mend", Database: "eu", Answer: yes(token)}, now: shown, refused: true},
		"another version":  {act: Action{Name: "mend", Answer: yes(token)}, now: []item{{1, 2}}, refused: true},
		"more items":       {act: Action{Name: "mend", Answer: yes(token)}, now: []item{{1, 1}, {2, 1}}, refused: true},
		"nothing shown":    {act: Action{Name: "mend", Answer: yes(token)}, refused: true},
		"no token at all":  {act: Action{Name: "mend", Answer: yes("")}, refused: true},
	} {
		if tt.now != nil {
			tt.act.Show(tt.now)
		}
		called := false
		err := tt.act.Do(func() error {
			called = true
			return nil
		})
		if called != tt.done || tt.act.Done != tt.done || (err != nil) != tt.refused {
			t.Errorf("%s: called %v, done %v, error %v", name, called, tt.act.Done, err)
		}
	}
}

func TestTimeIsPartOfTheToken(t *testing.T) {
	preview := Action{Name: "gc"}
	at, err := preview.Time(t.Context(), pgtest.Migrated(t).Pool())
	if err != nil {
		t.Fatal(err)
	}
	preview.Show(1)
	for token, fits := range map[string]bool{preview.Token: true, "1" + preview.Token: false} {
		a := Action{Name: "gc", Answer: yes(token)}
		got, err := a.Time(t.Context(), nil)
		if a.Show(1); err != nil || got.Equal(at) != fits || (a.Stale() == nil) != fits {
			t.Errorf("%s: got %v, %v, %v", token, got, err, a.Stale())
		}
		if a.Show(2); a.Stale() == nil {
			t.Errorf("%s confirms something else", token)
		}
	}
	for _, wrong := range []string{"x", "-", "?-7F3K-9QXM"} {
		a := Action{Answer: yes(wrong)}
		if _, err := a.Time(t.Context(), nil); !errors.As(err, new(InputError)) {
			t.Errorf("%q: got %v", wrong, err)
		}
	}
}

// Databases keep the tokens of confirmed previews.
func TestStoredTokensStayValid(t *testing.T) {
	for _, text := range []string{`{"a":1.0,"b":[2]}`, `{"b": [2], "a": 1.0}`} {
		if got, err := TokenOfJSON([]byte(text)); got != "LYX6-HQXL" || err != nil || !IsToken(got) {
			t.Errorf("%s: got %s, %v", text, got, err)
		}
	}
}

func TestAnswerNeedsWhatItsKindSays(t *testing.T) {
	for answer, valid := range map[Answer]bool{
		{Kind: Signed}:                         true,
		yes("x"):                               true,
		yes(""):                                false,
		{Kind: Signed, Yes: true, Given: "x"}:  false,
		{Kind: MaySign, Yes: true, Given: "x"}: true,
		{Kind: Unsigned, Given: "x"}:           false,
		{Kind: Unsigned, Yes: true}:            false,
	} {
		a := Action{Answer: answer}
		if err := a.Check(); (err == nil) != valid || valid && a.Yes && a.By.Validate() != nil {
			t.Errorf("%+v: got %v, by %+v", answer, err, a.By)
		}
	}
}

func TestOnlyAConfirmedChangeIsKeptAndRecorded(t *testing.T) {
	ctx := t.Context()
	db := pgtest.Migrated(t)
	db.Exec(t, `CREATE TABLE things AS SELECT 1 AS n`)
	try := func(answer Answer) (Changes[int], error) {
		return TryList(ctx, &Action{Name: "raise", Answer: answer}, db.Pool(), "all", func(tx pgx.Tx) ([]int, error) {
			rows, _ := tx.Query(ctx, `UPDATE things SET n = n + 1 RETURNING n`)
			return pgx.CollectRows(rows, pgx.RowTo[int])
		})
	}
	preview, err := try(Answer{})
	if err != nil || preview.Done {
		t.Fatalf("preview: %+v, %v", preview, err)
	}
	if c, err := try(yes(preview.Token)); err != nil || !c.Done {
		t.Fatalf("confirmation: %+v, %v", c, err)
	}
	if c, err := try(yes(preview.Token)); err == nil || c.Done {
		t.Errorf("the token has confirmed another change: %+v", c)
	}
	if c, err := try(Answer{}); err != nil || c.Changes[0] != 3 {
		t.Errorf("want one change to be kept, got %+v, %v", c, err)
	}
	acts, err := Acts(ctx, db.Pool(), ActFilter{})
	if err != nil || len(acts) != 1 || acts[0].Actor != "ann" || acts[0].Action != "raise" || acts[0].FinishedAt == nil {
		t.Errorf("got the records %+v, %v", acts, err)
	}
}
