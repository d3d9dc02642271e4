package demo

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"time"
)

// Line is the line of a customer's finalized invoice, with which a demo ends. The three quantities must be equal.
type Line struct {
	Invoice  string `json:"invoice"`
	Customer string `json:"customer"`
	Meter    string `json:"meter"`

	Rows     string `json:"rows_value"` // by the producers' own list
	Invoiced string `json:"invoiced"`   // by the sandbox
	Expected string `json:"expected"`   // by weir invoices
	Status   string `json:"status"`     // likewise
}

// Lines has a line for each customer of the raw usage.
type Lines []Line

// Err returns an error unless every customer has a line that equals their rows.
func (lines Lines) Err() (err error) {
	if len(lines) != usageCustomers {
		err = fmt.Errorf("the invoices have %d lines for %d customers: please report this with the output above", len(lines), usageCustomers)
	}
	for _, l := range lines {
		if l.Invoiced != l.Rows || l.Expected != l.Rows || l.Status != "equal" {
			err = errors.Join(err, fmt.Errorf("%s has recorded usage of %s and is invoiced %s; weir expects %s (%s): "+
				"please report this with the output above",
				l.Customer, l.Rows, l.Invoiced, l.Expected, l.Status))
		}
	}
	return err
}

// subscribe gives each customer of the raw usage a daily subscription, whose period ends where their usage does. Its
// invoice stays a draft until invoices finalizes it.
func (d *Demo) subscribe() error {
	price, err := d.seller.AddPrice("Requests", "mtr_test_"+usageMeter, "day", 1)
	for i := 0; i < usageCustomers && err == nil; i++ {
		err = d.seller.Call(http.MethodPost, "/v1/subscriptions", url.Values{
			"customer": {usageCustomer(i)}, "items[0][price]": {price}, "billing_mode[type]": {"flexible"},
		}, &struct{}{})
	}
	d.stripe.SetTime(time.Now())
	return err
}

// invoices finalizes the drafts, and compares their lines with the rows.
func (d *Demo) invoices(ctx context.Context) (lines Lines, err error) {
	d.step("Stripe finalizes the invoices")
	var drafts struct{ Data []struct{ ID string } }
	if err := d.seller.Call(http.MethodGet, "/v1/invoices", url.Values{"status": {"draft"}}, &drafts); err != nil {
		return nil, err
	}
	for _, draft := range drafts.Data {
		var final struct {
			Customer string
			Lines    struct {
				Data []struct {
					Quantity string `json:"quantity_decimal"`
				}
			}
		}
		if err := d.seller.Call(http.MethodPost, "/v1/invoices/"+draft.ID+"/finalize", nil, &final); err != nil {
			return nil, err
		}
		for _, l := range final.Lines.Data {
			rows := strconv.FormatFloat(d.metering.byCustomer[final.Customer], 'f', -1, 64)
			lines = append(Lines{{Invoice: draft.ID, Customer: final.Customer, Rows: rows, Invoiced: l.Quantity, Status: "not found"}}, lines...)
		}
	}
	d.step("weir invoices")
	var compared struct {
		Lanes []struct {
			Lines []struct{ Invoice, Meter, Status, Expected string }
		}
	}
	if err := d.weir(ctx, &compared, "invoices"); err != nil {
		return nil, err
	}
	for _, lane := range compared.Lanes {
		for _, found := range lane.Lines {
			for i := range lines {
				if l := &lines[i]; l.Invoice == found.Invoice {
					l.Meter, l.Expected, l.Status = found.Meter, found.Expected, found.Status
				}
			}
		}
	}
	return lines, nil
}
