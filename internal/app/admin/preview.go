package admin

import (
	"context"
	"encoding/json"
	"slices"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/billing/prospect"
	"github.com/weir-relay/weir/internal/billing/reconcile"
	"github.com/weir-relay/weir/internal/billing/unbilled"
	"github.com/weir-relay/weir/internal/delivery/action"
	"github.com/weir-relay/weir/internal/delivery/control"
	"github.com/weir-relay/weir/internal/delivery/inspect"
	"github.com/weir-relay/weir/machine"
)

// Request asks what an action would do.
type Request struct {
	Action *Action
	Actor  string         // who looks
	Names  []string       // ids or identifiers
	Filter inspect.Filter // a Limit of 0 selects all that match

	Lane        string          // for Acknowledge and Missing; "" for any
	Hour        reconcile.Query // likewise: it must select one hour that differs
	MaxRequests int             // to the provider, for each lane. Defaults to 1,000
	Progress    func(read int)  // is told how many items were read so far; may be nil
}

// Preview says what an action would do. Its token stands for exactly these items, as they are now.
type Preview struct {
	Token     string      `json:"token"`
	Action    string      `json:"action"`
	Selection string      `json:"selection"` // on what, in words
	LookedBy  string      `json:"looked_by"`
	At        time.Time   `json:"at"`
	Until     time.Time   `json:"until"` // it can be confirmed until then, or continued if it was
	Lapsed    bool        `json:"-"`
	Act       *action.Act `json:"-"` // nil until it is confirmed

	Matched   int      `json:"matched"`
	Ready     int      `json:"ready"`                   // those that would change; 1 for Acknowledge
	Risky     int      `json:"may_bill_twice"`          // those that need Confirmation.MayBillTwice
	Doubtful  int      `json:"may_be_billed,omitempty"` // those that the provider may have billed already
	Held      int      `json:"held,omitempty"`          // those that a person holds
	Messages  bool     `json:"messages,omitempty"`      // none of their lanes bills
	Moves     []Move   `json:"moves,omitempty"`
	Checks    []Answer `json:"checks,omitempty"`
	Customers int      `json:"customers"`
	Bills     []Bill   `json:"bills,omitempty"` // the largest first; the database keeps 1,000
	Items     []Result `json:"items"`           // the database keeps 200 that are ready, and 200 others

	// These are the results of the Checks, from which a headline is made.
	Again     int               `json:"quarantined_again,omitempty"` // items whose cause is still there
	Unchecked int               `json:"cause_unknown,omitempty"`     // those of which weir can't tell
	Late      prospect.Lateness `json:"late,omitempty"`

	OutOfOrder *OutOfOrder `json:"out_of_order,omitempty"`

	Uncertain *UncertainMessages `json:"uncertain,omitempty"` // only for Resend

	Standing []control.TenantHold `json:"standing_holds,omitempty"` // that Hold would begin, or Release end
	// WithoutItem is raw usage that has no item yet: Abandon doesn't give it up, and it is billed after Release.
	WithoutItem unbilled.Usage `json:"usage_without_item,omitempty"`

	Skipped int              `json:"skipped,omitempty"` // requests for evidence that MaxRequests didn't allow
	Broken  map[string]error `json:"-"`                 // why the provider gave only some evidence, by lane

	Lane        string                `json:"lane,omitempty"`
	Hour        *reconcile.Comparison `json:"bucket,omitempty"`
	Dropped     []int64               `json:"missing,omitempty"`     // the items of Missing
	Fingerprint string                `json:"fingerprint,omitempty"` // of Hour

	Found []*machine.Record `json:"-"` // the first 20 items, without payloads; not stored

	digests []string // of a preview that was read back
}

// stored is a preview in the database. Its token is a digest of all this, so it stands for what was shown and for the
// items, whoever writes to the tables.
type stored struct {
	Preview
	Digests []string `json:"digests"`
	Nonce   string   `json:"nonce"` // gives equal previews different tokens
}

// Result says what would happen to one item.
type Result struct {
	ID      int64             `json:"id"`
	Lane    string            `json:"lane"`
	From    machine.State     `json:"from"`
	To      machine.State     `json:"to"`
	Verdict reconcile.Verdict `json:"verdict,omitempty"`
	Why     string            `json:"why,omitempty"` // the evidence for Verdict
	Caution string            `json:"caution,omitempty"`
	Problem string            `json:"problem,omitempty"` // why it is left out
}

// UncertainMessages are those that weir replace leaves out, since they may have arrived. A copy would have a new
// identifier, by which no consumer could recognise it.
type UncertainMessages struct {
	Items   int     `json:"items"`
	IDs     []int64 `json:"ids"`     // of the first 20
	Command string  `json:"command"` // previews sending all of them again
}

// Answer is a question that a person has before they confirm, and what weir has found out.
type Answer struct {
	Question string `json:"question"`
	Answer   string `json:"answer"`
	Warn     bool   `json:"warn"`
}

const (
	previewLife = 10 * time.Minute
	noSuchItem  = "no such item"

	foundMost   = 20
	resultsMost = 200
	billsMost   = 1000
)

// abridged returns what the database keeps of a preview.
func (p *Preview) abridged() Preview {
	short := *p
	short.Bills, short.Items = p.Bills[:min(len(p.Bills), billsMost)], nil
	kept := map[bool]int{}
	for _, r := range p.Items {
		if kept[r.Problem == ""]++; kept[r.Problem == ""] <= resultsMost {
			short.Items = append(short.Items, r)
		}
	}
	return short
}

// Previewed returns a stored preview, and what has come of it.
//
// Errors: action.ErrNoPreview, action.ErrAltered.
func Previewed(ctx context.Context, db machine.DB, token string) (*Preview, error) {
	if !action.IsToken(token) {
		return nil, action.ErrNoPreview
	}
	token = strings.ToUpper(token)
	var text json.RawMessage
	at, now, err := action.ReadPreview(ctx, db, token, &text)
	if err != nil {
		return nil, err
	}
	var kept stored
	if is, err := action.TokenOfJSON(text); err != nil || is != token || json.Unmarshal(text, &kept) != nil {
		return nil, action.ErrAltered
	}
	p := &kept.Preview
	p.Token, p.digests = token, kept.Digests
	acts, err := action.Acts(ctx, db, action.ActFilter{Token: p.Token})
	if err != nil {
		return nil, err
	}
	p.At, p.Until = at, at.Add(previewLife)
	if len(acts) > 0 {
		p.Act, p.Until = acts[0], at.Add(action.ProofLife)
	}
	p.Lapsed = now.After(p.Until) && (p.Act == nil || p.Act.FinishedAt == nil)
	return p, nil
}

// Changes reports whether there is anything to confirm.
func (p *Preview) Changes() bool { return p.Ready > 0 || len(p.Standing) > 0 }

// Fate returns what becomes of the preview's items if they arrive.
func (p *Preview) Fate() Fate {
	if p.Messages {
		return Delivered
	}
	return Billed
}

// lanes returns those of the items that would change. One may come several times.
func (p *Preview) lanes() []string {
	var names []string
	for _, m := range p.Moves {
		names = append(names, m.Lane)
	}
	return names
}

// from returns the states of the items that would change.
func (p *Preview) from() (states []machine.State) {
	for _, m := range p.Moves {
		if !slices.Contains(states, m.From) {
			states = append(states, m.From)
		}
	}
	return states
}

// LeftOut returns the items that match, but wouldn't change.
func (p *Preview) LeftOut() []Result {
	return slices.DeleteFunc(slices.Clone(p.Items), func(r Result) bool { return r.Problem == "" })
}

// Verb returns the command that confirms the preview, such as requeue.
func (p *Preview) Verb() string {
	if p.Hour != nil {
		return "reconcile"
	}
	if p.Action == ConfirmInDoubt.Name {
		return Recover.Name
	}
	return p.Action
}

// Command returns what confirms the preview in a shell. The person adds the reason, and --may-bill-twice if need be.
func (p *Preview) Command() string { return "weir " + p.Verb() + " --yes " + p.Token + " --reason …" }
