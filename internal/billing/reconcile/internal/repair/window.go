package repair

import (
	"cmp"
	"context"
	"path"
	"slices"
	"strings"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/billing/reconcile/internal/compare"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

// window is some accepted items of one window in one hour. An item that no window has made stands alone.
type window struct {
	items []*ledger.Entry
	// surplus is how much more the provider has than the items say, or negative. A repair sends its opposite.
	surplus decimal.Decimal
}

func (w *window) first() *ledger.Entry { return w.items[0] }

// madeByWindow reports whether a window has made the item. A person's replacement of one ends in ~ and an id.
func madeByWindow(e *ledger.Entry) bool {
	revision := e.SubjectRef[strings.LastIndex(e.SubjectRef, "/")+1:]
	return e.SubjectKind == ledger.Window && !strings.Contains(revision, "~")
}

// byWindow groups items, in the order of their databases and ids.
func byWindow(items []*ledger.Entry) (all []*window) {
	type name struct{ database, tenant, ref string }
	known := map[name]*window{}
	slices.SortFunc(items, func(a, b *ledger.Entry) int {
		return cmp.Or(cmp.Compare(a.Database, b.Database), cmp.Compare(a.ID, b.ID))
	})
	for _, e := range items {
		n := name{database: e.Database, tenant: e.TenantKey, ref: path.Dir(e.SubjectRef)}
		if !madeByWindow(e) {
			n.ref = e.Identifier()
		}
		if known[n] == nil {
			known[n] = &window{}
			all = append(all, known[n])
		}
		known[n].items = append(known[n].items, e)
	}
	return all
}

// readWindows reads the bucket's items that a selection leaves.
func readWindows(ctx context.Context, b *compare.Bucket, among func(ids []int64) ledger.Selection) ([]*window, error) {
	var items []*ledger.Entry
	for _, p := range b.Portions() {
		if err := p.In.Part().Each(ctx, among(p.IDs), func(e *ledger.Entry) { items = append(items, e) }); err != nil {
			return nil, p.In.Wrap(err)
		}
	}
	return byWindow(items), nil
}

// senders leaves out the items that stand alone, since no window can send their difference.
func senders(all []*window) []*window {
	return slices.DeleteFunc(slices.Clone(all), func(w *window) bool { return !madeByWindow(w.first()) })
}
