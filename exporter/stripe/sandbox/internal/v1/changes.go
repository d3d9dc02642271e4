package v1

import (
	"cmp"
	"path"
	"reflect"
	"slices"

	"github.com/weir-relay/weir/exporter/stripe/sandbox/internal/wire"
	"github.com/weir-relay/weir/internal/trial/stripe/sandbox/invoicing"
	"github.com/weir-relay/weir/internal/trial/stripe/sandbox/metering"
)

// ListChanges serves GET /v1/events, newest first. It tells of subscriptions, invoices, credit notes, deletions
// and meters.
func ListChanges(c *wire.Call) *wire.Response {
	f := readFields(c)
	pattern, types, created := f.text("type"), f.list("types"), f.within("created")
	if len(types) > 20 || pattern != "" && types != nil {
		f.refuse(wire.Invalid("types", "", "Set either type, or up to 20 types."))
	}
	var all []listed
	for _, e := range slices.Backward(upToCursor(f, c.Books.Events(), func(e invoicing.Event) string { return e.ID })) {
		if fillsPage(f, all) {
			break
		}
		matches, _ := path.Match(cmp.Or(pattern, "*"), e.Type) // a malformed pattern matches nothing
		if matches && (types == nil || slices.Contains(types, e.Type)) && created(e.Created) {
			all = append(all, listed{id: e.ID, show: func() object { return showChange(c, e) }})
		}
	}
	return longList(f, "/v1/events", all)
}

// GetChange serves GET /v1/events/{id}.
func GetChange(c *wire.Call) *wire.Response {
	id := c.Request.PathValue("id")
	for _, e := range c.Books.Events() {
		if e.ID == id {
			return cmp.Or(readFields(c).done(), wire.Object(showChange(c, e)))
		}
	}
	return wire.Problem(metering.Missing("event", id, "id"))
}

func showChange(c *wire.Call, e invoicing.Event) object {
	var o object
	switch {
	case e.Subscription != nil:
		o = showSubscription(c, e.Subscription)
	case e.Invoice != nil:
		o = showInvoice(c, e.Invoice)
	case e.CreditNote != nil:
		o = showCreditNote(c, e.CreditNote)
	default:
		o = object{"id": e.Customer, "object": "customer", "livemode": c.World.Live}
	}
	if c.Books.OldEvents && (e.Subscription != nil || e.Invoice != nil) {
		downgrade(c, e, o)
	}
	data := object{"object": o}
	if e.Meter != nil {
		data["object"] = showMeter(*e.Meter, c.World.Live)
	}
	if e.Previous != nil {
		previous := showSubscription(c, e.Previous)
		if c.Books.OldEvents {
			downgrade(c, invoicing.Event{Subscription: e.Previous}, previous)
		}
		changed := object{"items": previous["items"]}
		for _, name := range []string{"status", "discounts", "current_period_start", "current_period_end"} {
			if !reflect.DeepEqual(previous[name], o[name]) {
				changed[name] = previous[name]
			}
		}
		data["previous_attributes"] = changed
	}
	return object{
		"id": e.ID, "object": "event", "type": e.Type, "created": e.Created.Unix(), "livemode": c.World.Live, "pending_webhooks": 0,
		"api_version": choose(c.Books.OldEvents, "2025-02-24.acacia", "2025-08-27.basil"), "data": data,
	}
}

// downgrade moves the fields of an event's object to where they were before basil.
func downgrade(c *wire.Call, e invoicing.Event, o object) {
	if s := e.Subscription; s != nil {
		o["current_period_start"], o["current_period_end"] = s.Start.Unix(), s.End.Unix()
		delete(o, "billing_mode")
		items, _ := o["items"].(listObject[object])
		for _, item := range items.Data {
			delete(item, "current_period_start")
			delete(item, "current_period_end")
		}
		return
	}
	o["subscription"] = e.Invoice.Subscription
	delete(o, "parent")
	lines, _ := o["lines"].(listObject[object])
	for i, line := range lines.Data {
		l := e.Invoice.Lines[i]
		line["type"], line["subscription_item"], line["proration"] = choose(l.InvoiceItem == "", "subscription", "invoiceitem"), orNull(l.Item), l.Proration
		if line["price"] = nil; l.Price != nil {
			line["price"] = showPrice(c, l.Price)
		}
		delete(line, "parent")
		delete(line, "pricing")
		delete(line, "quantity_decimal")
	}
}
