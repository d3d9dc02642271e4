package items

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/base/strict"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/delivery/action"
	"github.com/weir-relay/weir/machine"
)

// replaceCommand returns weir replace, which sends rejected items again, and replaces items with corrected ones.
func replaceCommand() *kit.Command {
	r := &replacement{act: admin.Replace}
	c := &kit.Command{
		Use:   "replace [ID|IDENTIFIER…]",
		Short: "Rejected or wrong items: send a copy, which you can correct",
		Long: `Send rejected items again, or replace items with corrected ones. Because an item never changes,
replace abandons it and enqueues a new one, in the old order. The new subject_ref is the old one
with ~ and the old id appended. Each item's history links the old and the new.

If you give no change, replace copies rejected items as they are. If you give a change, it takes
quarantined items, and also rejected ones that you select by id or with --state rejected. It then
replaces all of them in one transaction. --payload changes keys of the payload, and null removes
a key. Or edit the output of weir list --json, and pass it to --from.

A replacement has a new identifier, so the destination can't recognise it as a duplicate. You must
add --may-arrive-twice if the old item may have arrived, even from another copy of the database,
or if a later item seems to repeat the rejected usage. Usage that is written off isn't sent.

Uncertain items may have arrived, so replace leaves them to weir recover. In a lane of messages,
the preview names them, and the command that sends them again.

The preview lists the new items, counts the later items of the same ordering keys that would
arrive before them, and prints a token. --yes --token enqueues exactly these.`,
		Example: `  weir replace --lane events --reason-code http_400
  weir replace 4711 --payload '{"timestamp": "2026-03-01T12:00:00Z"}'
  weir replace --tenant t_42 --reason-code no_customer --payload '{"customer": "cus_42"}'
  weir list --reason-code invalid_value --limit 1000 --json > bad.ndjson
  weir replace --from bad.ndjson`,
		Check: r.checkReplace,
		Run:   r.replace,
	}
	r.flags(c)
	c.StringVar(&r.file, "from", "", "`file` with edited output of weir list --json; - is standard input")
	c.StringVar(&r.Payload, "payload", "", "`JSON` object with the payload keys to change; null removes a key")
	c.StringVar(&r.Mode, "mode", "", "new `mode`: live or test")
	c.StringVar(&r.Account, "account", "", "new destination `account`")
	twiceFlags(c, &r.MayBillTwice, "also replace items that may have arrived already")
	return c
}

type replacement struct {
	selection
	admin.Correction
	file string
}

func (r *replacement) checkReplace(a *kit.App) error {
	if r.file != "" && (len(a.Args) > 0 || r.filtered() || r.Payload+r.Mode+r.Account != "") {
		return action.Inputf("--from already selects and changes the items: remove the other flags and ids")
	}
	if r.file == "" && r.Payload+r.Mode+r.Account == "" {
		r.act = admin.Resend
		r.twice = r.MayBillTwice
		return r.checkAnswer(a)
	}
	if r.file == "" {
		return r.check(a)
	}
	return r.read(a)
}

// read reads the edited items from the file, and selects them.
func (r *replacement) read(a *kit.App) error {
	in, err := a.OpenFile(r.file)
	if err != nil {
		return err
	}
	defer in.Close()
	r.Edited = map[int64]*machine.Record{}
	r.filter.IDs = []int64{}                                               // an empty file selects nothing
	decoded := transform.NewReader(in, unicode.BOMOverride(transform.Nop)) // PowerShell and Notepad write a mark
	for d := json.NewDecoder(decoded); ; {
		var text json.RawMessage
		var line machine.Record
		err := d.Decode(&text)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err == nil {
			err = strict.Unmarshal(text, &line)
		}
		if err != nil || line.ID == 0 {
			return action.Inputf("--from: item %d isn't in the format of weir list --json: %v", len(r.Edited)+1, err)
		}
		r.Edited[line.ID] = &line
		a.Args = append(a.Args, fmt.Sprint(line.ID))
	}
}

func (r *replacement) replace(ctx context.Context, a *kit.App) error {
	if r.act == admin.Resend {
		err := r.run(ctx, a)
		if errors.Is(err, action.ErrNoPreview) { // a preview with a change isn't stored
			return action.Inputf("replace: no change is given, and no stored preview has this token, so nothing was done: " +
				"repeat the preview's ids and its --payload, --mode, --account or --from, or run the preview again")
		}
		return err
	}
	found, err := a.DB.Replace(ctx, a.Args, r.filter, r.Correction, &a.Action)
	if err != nil {
		return err
	}
	if w := a.Result(found); !a.JSON {
		printReplacements(a, w, found)
	}
	return kit.Findings(len(found.Items) - found.Ready)
}

func printReplacements(a *kit.App, w kit.Text, found *admin.Replacements) {
	t := w.Table("ID", "NEW ID", "SUBJECT", "MODE", "PAYLOAD")
	for _, s := range found.Items {
		if s.Problem != "" {
			a.Stderr.Say("item %d: %s", s.Old, s.Problem)
			continue
		}
		text, _ := json.Marshal(s.New.Payload) //nolint:errcheck // it was read from JSON
		id := ""
		if s.NewID != 0 {
			id = fmt.Sprint(s.NewID)
		}
		t.Row(s.Old, id, s.New.SubjectRef, s.New.Mode, string(text))
	}
	if found.Ready == 0 {
		w.Say("Nothing to do: none of the items can be replaced like this.")
		return
	}
	printFirst(w, "", t)
	if found.Performed {
		w.Say("%s replaced %s.", a.Action.By.Actor, units.Plural(found.Ready, "item"))
		return
	}
	printChecks(w, found.Checks)
	if i := slices.IndexFunc(found.Items, func(s admin.Successor) bool { return s.Risky }); i >= 0 {
		w.Say("\nCAUTION (%s, beginning with item %d): %s. If so, it is %s twice.\n"+
			"First check at the destination what has arrived. Add %s, if you accept that risk.",
			units.Plural(found.Risky, "item"), found.Items[i].Old, found.Items[i].Why, found.Fate, found.Fate.TwiceFlag())
	}
	printOutOfOrder(w, found.OutOfOrder)
	a.Offer(w, "\nWould replace %s%s. Nothing was changed. To do exactly this:", units.Plural(found.Ready, "item"), found.Caveat)
}
