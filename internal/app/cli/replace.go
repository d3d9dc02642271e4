package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/spf13/cobra"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/base/strict"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/machine"
)

// replaceCommand returns weir replace, which replaces quarantined items with corrected ones.
func (a *app) replaceCommand() *cobra.Command {
	r := &replacement{selection: selection{act: admin.Replace}}
	c := &cobra.Command{
		Use:   "replace [ID|IDENTIFIER…]",
		Short: "Replace quarantined items with corrected ones",
		Long: `Replace quarantined items with corrected ones. Because an item never changes, replace abandons it
and enqueues a new one. The new subject_ref is the old one with ~ and the old id appended. All
items are replaced in one transaction, or none. Each item's history links the old and the new.

--payload changes keys of the payload in all selected items; null removes a key. Or edit the
output of weir list --json, and pass it to --from.

The provider treats a replacement as a new event. So if the provider may already have the old
item, replacing it needs --may-bill-twice. After a restore or a failover, this applies to every
item that the other copy of the database may have sent.

The preview lists the new items and prints a token. --yes --token enqueues exactly these.`,
		Example: `  weir replace 4711 --payload '{"timestamp": "2026-03-01T12:00:00Z"}'
  weir replace --tenant t_42 --reason-code no_customer --payload '{"customer": "cus_42"}'
  weir list --reason-code invalid_value --limit 1000 --json > bad.ndjson
  weir replace --from bad.ndjson`,
		RunE: func(c *cobra.Command, names []string) (err error) {
			if err := r.checkReplace(names); err != nil {
				return err
			}
			if r.Edited, err = r.read(a); err != nil {
				return err
			}
			if r.file != "" {
				r.filter.IDs = []int64{} // an empty file selects nothing
			}
			for id := range r.Edited {
				names = append(names, fmt.Sprint(id))
			}
			return a.on(c, func(ctx context.Context, db *admin.Database) error {
				found, err := db.Replace(ctx, names, r.filter, r.Correction, admin.Confirmation{Token: r.token, By: r.by, MayBillTwice: r.twice})
				if err != nil {
					return err
				}
				if err := a.emit(found, func(w io.Writer) { a.printReplacements(w, found, r) }); err != nil {
					return err
				}
				return findings(len(found.Items) - found.Ready)
			})
		},
	}
	r.flags(c)
	flags := c.Flags()
	flags.StringVar(&r.file, "from", "", "`file` with edited output of weir list --json; - is standard input")
	flags.StringVar(&r.Payload, "payload", "", "`JSON` object with the payload keys to change; null removes a key")
	flags.StringVar(&r.Mode, "mode", "", "new `mode`: live or test")
	flags.StringVar(&r.Account, "account", "", "new destination `account`")
	flags.BoolVar(&r.twice, "may-bill-twice", false, "also replace items that may be billed already")
	return c
}

type replacement struct {
	selection
	admin.Correction
	file string
}

func (r *replacement) checkReplace(names []string) error {
	if r.file != "" && (len(names) > 0 || r.filtered() || r.Payload+r.Mode+r.Account != "") {
		return usagef("--from already selects and changes the items: remove the other flags and ids")
	}
	if r.file == "" && r.Payload+r.Mode+r.Account == "" {
		return usagef("replace: no change is given: add --payload, --mode, --account or --from; to send items unchanged, use weir requeue")
	}
	if r.file == "" {
		if err := r.check(names); err != nil {
			return err
		}
	}
	return r.confirmed("replace")
}

// read reads the edited items from the file, by id.
func (r *replacement) read(a *app) (map[int64]*machine.Record, error) {
	if r.file == "" {
		return nil, nil
	}
	in, err := a.open(r.file)
	if err != nil {
		return nil, err
	}
	defer in.Close()
	edited := map[int64]*machine.Record{}
	for d := json.NewDecoder(in); ; {
		var text json.RawMessage
		var line machine.Record
		err := d.Decode(&text)
		if errors.Is(err, io.EOF) {
			return edited, nil
		}
		if err == nil {
			err = strict.Unmarshal(text, &line)
		}
		if err != nil || line.ID == 0 {
			return nil, usagef("--from: item %d isn't in the format of weir list --json: %v", len(edited)+1, err)
		}
		edited[line.ID] = &line
	}
}

func (a *app) printReplacements(w io.Writer, found *admin.Replacements, r *replacement) {
	var rows [][]string
	for _, s := range found.Items {
		if s.Problem != "" {
			fmt.Fprintf(a.stderr, "item %d: %s\n", s.Old, s.Problem)
		} else if len(rows) < mostShown {
			text, _ := json.Marshal(s.New.Payload) //nolint:errcheck // it was read from JSON
			id := ""
			if s.NewID != 0 {
				id = fmt.Sprint(s.NewID)
			}
			rows = append(rows, []string{fmt.Sprint(s.Old), id, s.New.SubjectRef, s.New.Mode, string(text)})
		}
	}
	if found.Ready == 0 {
		fmt.Fprintln(w, "Nothing to do: none of the items can be replaced like this.")
		return
	}
	table(w, []string{"ID", "NEW ID", "SUBJECT", "MODE", "PAYLOAD"}, rows)
	if more := found.Ready - mostShown; more > 0 {
		fmt.Fprintf(w, "… and %d more\n", more)
	}
	if found.Performed {
		fmt.Fprintf(w, "%s replaced %s.\n", r.by.Actor, units.Plural(found.Ready, "item"))
		return
	}
	if i := slices.IndexFunc(found.Items, func(s admin.Successor) bool { return s.Risky }); i >= 0 {
		fmt.Fprintf(w, "\nCAUTION (%s, beginning with item %d): %s. If so, both the item and its replacement are billed.\n"+
			"Look in the provider's records first. Add --may-bill-twice, if you accept that risk.\n", units.Plural(found.Risky, "item"), found.Items[i].Old, found.Items[i].Why)
	}
	fmt.Fprintf(w, "\nWould replace %s. Nothing was changed. To do exactly this:\n  %s\n", units.Plural(found.Ready, "item"), a.again(found.Token, &r.fence))
}
