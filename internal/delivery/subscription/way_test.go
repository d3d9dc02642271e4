package subscription

import (
	"flag"
	"os"
	"regexp"
	"testing"
)

var update = flag.Bool("update", false, "write testdata/generated.sql")

func TestChoiceOfAWay(t *testing.T) {
	for name, c := range map[string]struct {
		situation situation
		want      way
	}{
		"an ordinary day":            {situation{}, usual},
		"after a fallback":           {situation{usualDeclined: true}, search},
		"rows are held":              {situation{holding: true}, search},
		"dead rows pile up":          {situation{bloated: true, expectsRows: true}, search},
		"VACUUM has removed them":    {situation{countsWait: true}, search},
		"the WAL names new rows":     {situation{bloated: true, announcementsSuffice: true, expectsRows: true}, announced},
		"the WAL names none":         {situation{bloated: true, announcementsSuffice: true}, nothingNew},
		"a held row may be due":      {situation{bloated: true, announcementsSuffice: true, holding: true}, announced},
		"a backlog comes first":      {situation{bloated: true, announcementsSuffice: true, hasBacklog: true}, listed},
		"another relay has the slot": {situation{bloated: true, streamerSuffices: true, hasBacklog: true}, leftToStreamer},
	} {
		if got := c.situation.way(); got != c.want {
			t.Errorf("%s: want way %d, got %d", name, c.want, got)
		}
	}
}

// testdata/generated.sql shows a reader what weir migrate up writes for the manual's table for high volume.
func TestGeneratedFunctionsAreAsShown(t *testing.T) {
	const path = "testdata/generated.sql"
	const heading = `-- The functions that weir.create_move_functions writes for the entry events, whose table is the one for high volume in
-- docs/relay/own-outbox.md. $1, $2 and so on are a function's arguments. A line ends after each setting, since that may
-- end in a comment.
--
-- To rewrite this file: go test ./internal/delivery/subscription -run GeneratedFunctions -update

`
	w := outbox(t).plain()
	got := heading + w.text(`
SELECT string_agg(format(E'CREATE FUNCTION weir.%s(%s)\nLANGUAGE plpgsql AS $function$%s$function$;\n', proname,
                         replace(pg_get_function_arguments(oid), ', ', E',\n    '), prosrc), E'\n' ORDER BY proname DESC)
  FROM pg_proc
 WHERE pronamespace = 'weir'::regnamespace AND proname LIKE '%\_of\_events'`)
	got = regexp.MustCompile(`(?m) +$`).ReplaceAllString(got, "")
	if *update {
		if err := os.WriteFile(path, []byte(got), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if shown, err := os.ReadFile(path); err != nil || string(shown) != got {
		t.Errorf("%s is outdated: run this test with -update, and review the difference (%v)", path, err)
	}
}
