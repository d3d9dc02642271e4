package frommetronome

import (
	"context"
	"fmt"
	"net/url"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/delivery/metronome/api"
	"github.com/weir-relay/weir/internal/delivery/metronome/environment"
)

// Measures returns what each billable metric measures, by its id.
type Measures func(context.Context) (map[string]environment.Measure, error)

// reader makes the requests of one round or command. It isn't safe for concurrent use.
type reader struct {
	client  *api.Client
	measure Measures

	// These are by id, and nil until they are needed.
	products map[string]*product
	measures map[string]environment.Measure
}

type invoiceJSON struct {
	ID         string     `json:"id"`
	Type       string     `json:"type"`
	Status     string     `json:"status"`
	Billable   string     `json:"billable_status"`
	Contract   string     `json:"contract_id"`
	Start      time.Time  `json:"start_timestamp"`
	End        time.Time  `json:"end_timestamp"`
	Issued     time.Time  `json:"issued_at"`
	From       string     `json:"regenerated_from_invoice_id"`
	Items      []itemJSON `json:"line_items"`
	Correction *struct {
		Of string `json:"corrected_invoice_id"`
	} `json:"correction_record"`
}

func (in *invoiceJSON) unbillable() bool { return strings.EqualFold(in.Billable, "unbillable") }

// The statuses of an invoice.
const (
	draft     = "DRAFT"
	finalized = "FINALIZED"
	void      = "VOID"
)

type itemJSON struct {
	Type         string             `json:"type"`
	Product      string             `json:"product_id"`
	Quantity     *api.Number        `json:"quantity"`
	Price        api.Number         `json:"unit_price"`
	Commit       string             `json:"commit_id"`
	Segment      string             `json:"commit_segment_id"`
	Start        time.Time          `json:"starting_at"`
	End          time.Time          `json:"ending_before"`
	PricingGroup map[string]*string `json:"pricing_group_values"`
	ShowingGroup map[string]*string `json:"presentation_group_values"`
	CopiedFrom   *struct{}          `json:"origin"`
}

// invoicesAtOnce keeps responses small: each invoice comes with all its line items.
const invoicesAtOnce = "25"

// invoices returns a customer's usage invoices, the latest first, for as long as wanted holds. The filter starting_on would
// leave out a long period that has only just ended.
func (r *reader) invoices(ctx context.Context, customer string, wanted func(*invoiceJSON) bool) (all []*invoiceJSON, err error) {
	path := "/v1/customers/" + url.PathEscape(customer) + "/invoices"
	query := url.Values{"type": {"USAGE"}, "sort": {"date_desc"}, "limit": {invoicesAtOnce}}
	for seen := map[string]bool{}; ; {
		var page struct {
			Data []invoiceJSON `json:"data"`
			Next string        `json:"next_page"`
		}
		if err := r.client.Do(ctx, api.Request{Path: path, Query: query}, &page); err != nil {
			return nil, err
		}
		if page.Data == nil || seen[page.Next] {
			return nil, api.Unexpected(path, "the list has no data, or repeats a page")
		}
		more := true
		for i := range page.Data {
			in := &page.Data[i]
			if in.Type != "USAGE" || seen[in.ID] {
				continue
			}
			if in.ID == "" || !in.Start.Before(in.End) {
				return nil, api.Unexpected(path, "a usage invoice has no id or no period")
			}
			if more = wanted(in); more || in.Status == draft {
				all, seen[in.ID] = append(all, in), true
			}
		}
		if !more || page.Next == "" {
			return all, r.complete(ctx, path, all)
		}
		seen[page.Next] = true
		query.Set("next_page", page.Next)
	}
}

// since selects the invoices that end or were issued at a time or later.
func since(t time.Time) func(*invoiceJSON) bool {
	return func(in *invoiceJSON) bool { return !in.End.Before(t) || !in.Issued.Before(t) }
}

// complete reads the line items that a list has left out, and the products once there is a line item.
func (r *reader) complete(ctx context.Context, path string, all []*invoiceJSON) error {
	for _, in := range all {
		if in.Items == nil {
			if err := r.client.Do(ctx, api.Request{Path: path + "/" + url.PathEscape(in.ID)}, &struct{ Data *invoiceJSON }{in}); err != nil {
				return err
			}
		}
		if r.products != nil || len(in.Items) == 0 {
			continue
		}
		list, err := api.List[product](ctx, r.client, api.Request{
			Path: "/v1/contract-pricing/products/list", Query: url.Values{"limit": {"100"}}, Body: map[string]string{"archive_filter": "ALL"},
		})
		if err != nil {
			return err
		}
		if r.measures, err = r.measure(ctx); err != nil {
			return err
		}
		r.products = map[string]*product{}
		for i := range list {
			r.products[list[i].ID] = &list[i]
		}
	}
	return nil
}

// billed returns the event types for which an invoice has a line item, with the ids of their meters.
func (r *reader) billed(in *invoiceJSON) map[string]string {
	found := map[string]string{}
	for _, it := range in.Items {
		if p := r.products[it.Product]; it.Type == "usage" && p != nil && p.Type == "USAGE" {
			if m := r.measures[p.at(in.End.Add(-time.Second)).Metric]; m.Event != "" && m.Skip == "" {
				found[m.Event] = m.Meter
			}
		}
	}
	return found
}

type contractJSON struct {
	ID       string    `json:"id"`
	Start    time.Time `json:"starting_at"`
	End      time.Time `json:"ending_before"` // zero if it goes on
	Schedule struct {
		Anchor    time.Time `json:"billing_anchor_date"`
		Frequency string    `json:"frequency"`
	} `json:"usage_statement_schedule"`
	Filters []filterJSON `json:"usage_filter"`
}

// contracts returns all contracts of a customer that aren't archived.
func (r *reader) contracts(ctx context.Context, customer string) ([]contractJSON, error) {
	return api.List[contractJSON](ctx, r.client, api.Request{Path: "/v2/contracts/list", Body: map[string]string{"customer_id": customer}})
}

// denied wraps the error of a request that the token may not make in another.
func denied(err, as error) error {
	if api.Denied(err) {
		return fmt.Errorf("%w to read customers, contracts, rates, products and invoices: %w", as, err)
	}
	return err
}
