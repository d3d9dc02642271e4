package cli

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/tokens"
	"github.com/weir-relay/weir/internal/base/deprecated"
	"github.com/weir-relay/weir/machine"
)

// deprecatedFlags has the flags of release 77ac999 that have another name.
var deprecatedFlags = []struct{ command, name, of string }{
	{"bench", "settled", "prefill"},
	{"bench idle", "for", "duration"},
	{"bench memory", "hold", "watch"},
	{"bench soak", "for", "duration"},
	{"bench soak", "together", "batch"},
	{"doctor", "no-stripe", "offline"},
	{"gc", "accepted", "include-accepted"},
	{"list", "abandoned", "include-abandoned"},
	{"list", "oldest", "oldest-first"},
	{"reconcile", "reads", "max-requests"},
	{"sandbox", "uniqueness", "dedup-interval"},
	{"status", "exact", "count"},
}

// keepDeprecated makes the command lines of release 77ac999 work. The help doesn't show them.
func (a *app) keepDeprecated(root *cobra.Command) {
	find := func(path string) *cobra.Command {
		c, _, _ := root.Find(strings.Fields(path))
		return c
	}
	for _, old := range deprecatedFlags {
		c := find(old.command)
		flags := c.Flags()
		if flags.Lookup(old.of) == nil {
			flags = c.PersistentFlags()
		}
		flag := *flags.Lookup(old.of)
		flag.Name, flag.Shorthand, flag.Hidden = old.name, "", true
		flags.AddFlag(&flag)
	}
	gc, recovering := find("gc").Flags(), find("recover").Flags()
	gc.Int64("span", 0, "has no effect")
	recovering.Bool("apply", false, "settle what Stripe's sums prove, without a preview")
	gc.Lookup("span").Hidden, recovering.Lookup("apply").Hidden = true, true

	for path, around := range map[string]func(invocation) error{
		"gc": a.repeatWithToken, "slot drop": a.repeatWithToken, "migrate down": a.repeatWithToken,
		"requeue": a.actAtOnce, "abandon": a.actAtOnce, "recover": a.recoverAtOnce, "reconcile": a.decideAtOnce,
	} {
		c := find(path)
		run := c.RunE
		c.RunE = func(c *cobra.Command, args []string) error {
			return around(invocation{c, args, func() error { return run(c, args) }})
		}
	}
}

// invocation is a command with its parsed flags. run does what the command does with the flags' current values.
type invocation struct {
	*cobra.Command
	args []string
	run  func() error
}

func (c invocation) value(flag string) string {
	if f := c.Flags().Lookup(flag); f != nil {
		return f.Value.String()
	}
	return ""
}

func (c invocation) is(flag string) bool { return c.value(flag) == "true" }

// tokenless reports whether the command has --yes and names no preview. An empty --token names one: it is what a script
// passes if its preview has failed.
func (c invocation) tokenless() bool {
	return c.is("yes") && !c.Flags().Changed("token") && !slices.ContainsFunc(c.args, func(arg string) bool { return arg == "" || tokens.Is(arg) })
}

// capture calls do with --json, and reads what it would print into each of into. Findings are no error.
func (a *app) capture(do func() error, into ...any) (err error) {
	var printed bytes.Buffer
	stdout, asJSON := a.stdout, a.json
	defer func() { a.stdout, a.json = stdout, asJSON }()
	a.stdout, a.json = &printed, true
	if err = do(); err != nil && !errors.As(err, new(*findingsError)) {
		return err
	}
	for _, v := range into {
		if err := json.Unmarshal(printed.Bytes(), v); err != nil {
			return err
		}
	}
	return nil
}

// previewQuietly runs the command without --yes, and reads its preview into each of into.
func (a *app) previewQuietly(c invocation, into ...any) error {
	return errors.Join(c.Flags().Set("yes", "false"), a.capture(c.run, into...), c.Flags().Set("yes", "true"))
}

// repeatWithToken lets --yes do without a token, in commands that take the same flags for preview and confirmation.
func (a *app) repeatWithToken(c invocation) error {
	if !c.tokenless() || c.is("list") {
		return c.run()
	}
	var p struct {
		Token   string
		Deletes []string
	}
	if err := a.previewQuietly(c, &p); err != nil {
		return err
	}
	if len(p.Deletes) > 0 {
		return usagef("--yes needs --token to delete the rows of %s: run %s without --yes first, which prints a token", strings.Join(p.Deletes, ", "), c.CommandPath())
	}
	return errors.Join(c.Flags().Set("token", p.Token), c.run())
}

// actAtOnce lets --yes do without a token, in commands that move items.
func (a *app) actAtOnce(c invocation) error {
	if !c.tokenless() || c.value("reason") == "" {
		return c.run()
	}
	leftOut, err := a.previewAndConfirm(c, c.value("reason"))
	return cmp.Or(err, findings(leftOut))
}

func (a *app) recoverAtOnce(c invocation) error {
	byEvidence := c.value("as") == ""
	switch {
	case !c.is("apply") && byEvidence:
		return c.run()
	case !c.is("apply"):
		return a.actAtOnce(c)
	case !byEvidence || c.is("yes") || c.Flags().Changed("token"):
		return usagef("--apply settles what Stripe's sums prove: remove --as, --yes and --token")
	}
	leftOut, err := a.previewAndConfirm(c, cmp.Or(c.value("reason"), "Stripe's sums prove it"))
	return cmp.Or(err, findings(leftOut))
}

// decideAtOnce handles --acknowledge and --missing. With --reason alone, release 77ac999 acted and release df61312 showed a
// preview, so that command line shows the preview and fails.
func (a *app) decideAtOnce(c invocation) error {
	switch {
	case !c.is("acknowledge") && !c.Flags().Changed("missing") || c.Flags().Changed("undo"):
		return c.run()
	case c.tokenless():
		return a.actAtOnce(c)
	case !c.is("yes") && c.value("reason") != "":
		return cmp.Or(c.run(), usagef("this was only a preview, so nothing was done: add --yes to act, or remove --reason to preview"))
	}
	return c.run()
}

// previewAndConfirm confirms a preview that nobody has seen. The confirmation's own guards apply, so an item that may be
// billed twice still needs --may-bill-twice.
func (a *app) previewAndConfirm(c invocation, reason string) (leftOut int, err error) {
	by := machine.Operator{Actor: c.value("actor"), Reason: reason}
	if err := operator(&by); err != nil {
		return 0, err
	}
	var p admin.Preview
	var shown map[string]json.RawMessage
	if err := a.previewQuietly(c, &p, &shown); err != nil {
		return 0, err
	}
	if slices.ContainsFunc(p.Moves, func(m admin.Move) bool { return m.From == machine.Pending }) {
		return 0, usagef("--yes needs --token to abandon pending items: run weir abandon without --yes first, which prints a token")
	}
	if p.Held > 0 {
		return 0, usagef("--yes needs --token for items that weir hold has held: run %s without --yes first, which prints a token", c.CommandPath())
	}
	for _, item := range p.LeftOut() {
		fmt.Fprintf(a.stderr, "item %d: %s\n", item.ID, item.Problem)
	}
	confirm := func() error {
		return a.apply(c.Command, admin.Confirmation{Token: p.Token, By: by, MayBillTwice: c.is("may-bill-twice")}, func(*admin.Preview) error { return nil })
	}
	done, result := machine.Act{}, map[string]any{"action": p.Action}
	switch {
	case !a.json && p.Ready == 0:
		fmt.Fprintf(a.stdout, "%s: 0 items moved.\n", p.Action)
		return len(p.LeftOut()), nil
	case !a.json:
		return len(p.LeftOut()), confirm()
	case p.Ready > 0:
		if err := a.capture(confirm, &done, &result); err != nil {
			return 0, err
		}
	}
	if p.Hour != nil {
		result["lane"], result["bucket"], result["act"] = p.Lane, shown["bucket"], map[bool]string{true: "acknowledged", false: "rejected as missing"}[c.is("acknowledge")]
	} else {
		result["performed"], result["applied"], result["items"] = true, true, deeds(p.Items, &done)
	}
	return len(p.LeftOut()) + done.Left, a.emit(result, nil)
}

// deed says what became of one item.
type deed struct {
	admin.Result
	Done bool `json:"done"`
}

func deeds(items []admin.Result, act *machine.Act) []deed {
	left := map[int64]string{}
	for _, item := range act.LeftItems {
		left[item.ID] = "it has changed: " + item.Now
	}
	all := []deed{}
	for _, item := range items {
		item.Problem = cmp.Or(item.Problem, left[item.ID])
		all = append(all, deed{item, item.Problem == ""})
	}
	return all
}

// withDeprecatedFields adds the deprecated fields to text, the JSON of the result v of a command.
func withDeprecatedFields(command string, v any, text []byte) []byte {
	if p, ok := v.(*admin.Preview); ok && p.Hour == nil {
		no := func(map[string]json.RawMessage) json.RawMessage { return json.RawMessage("false") }
		text = deprecated.Add(deprecated.Add(text, "", "performed", no), "items.*", "done", no)
		if p.Action == admin.Recover.Name {
			text = deprecated.Add(text, "", "applied", no)
		}
	}
	return deprecated.Fields(command, text)
}
