package torture

import (
	"errors"
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/torture/stage"
	"github.com/weir-relay/weir/internal/lab/torture/year"
)

// Ordinary weeks bill themselves, with busy hours and all of an operator's slips that fit; make year runs more.
func TestOrdinaryWeeks(t *testing.T) {
	pgtest.Long(t)
	program := build(t)
	for _, provider := range []string{"stripe", "metronome"} {
		t.Run(provider, func(t *testing.T) {
			t.Parallel()
			story := year.Story{Metronome: provider == "metronome", Days: 10, Every: 7, Slips: year.Slips}
			result, err := openYear(t, program).Run(t.Context(), 1, story)
			if err != nil {
				t.Error(err)
			} else if result.Lines < 50 || result.Confirmed == 0 {
				t.Errorf("the seed proves little: %v", result)
			}
		})
	}
}

// weir doctor names each mistake in time.
func TestWeeksWithAMistake(t *testing.T) {
	pgtest.Long(t)
	program := build(t)
	for provider, mistakes := range map[string][]year.Mistake{
		"stripe":    {year.Overlap, year.Draft, year.NoPrice, year.Forgotten, year.Unsubscribed},
		"metronome": {year.Overlap, year.NoPrice, year.Forgotten},
	} {
		t.Run(provider, func(t *testing.T) {
			t.Parallel()
			arena := openYear(t, program)
			for _, mistake := range mistakes {
				story := year.Story{Metronome: provider == "metronome", Days: 10, Every: 7, Mistake: mistake}
				if _, err := arena.Run(t.Context(), 1, story); err != nil {
					t.Errorf("%s: %v", mistake, err)
				}
			}
		})
	}
}

// Levels, peaks and keys are billed once, however often their prices change.
func TestRestlessWeeks(t *testing.T) {
	pgtest.Long(t)
	story := year.Story{Days: 21, Every: 30, Accounts: 30, Restless: true, Plain: true}
	result, err := openYear(t, build(t)).Run(t.Context(), 63104, story)
	if err != nil {
		t.Error(err)
	} else if result.Lines < 150 {
		t.Errorf("the seed proves little: %v", result)
	}
}

func openYear(t *testing.T, program string) *year.Arena {
	t.Helper()
	arena, err := year.Open(t.Context(), year.Options{Program: program, Dir: evidenceFolder(t)})
	if errors.Is(err, stage.ErrNoClock) {
		t.Skip(err)
	} else if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := arena.Close(); err != nil {
			t.Error(err)
		}
	})
	return arena
}
