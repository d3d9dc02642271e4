package v1

import (
	"cmp"
	"net/http"
	"slices"

	"github.com/weir-relay/weir/exporter/stripe/sandbox/internal/wire"
	"github.com/weir-relay/weir/internal/trial/stripe/sandbox/invoicing"
)

func readProration(f *fields) string {
	return f.text("proration_behavior", "create_prorations", "always_invoice", "none")
}

// readItem reads an item. param returns the parameter of one of its fields.
func readItem(f *fields, param func(string) string) invoicing.ItemChange {
	item := invoicing.ItemChange{Price: f.text(param("price"))}
	if f.has(param("quantity")) {
		item.Quantity = new(f.number(param("quantity")))
	}
	if thresholds := param("billing_thresholds"); f.has(thresholds) {
		f.text(thresholds, "")
		item.Threshold = new(f.number(thresholds + "[usage_gte]"))
	}
	return item
}

func topLevel(name string) string { return name }

// CreateItem serves POST /v1/subscription_items.
func CreateItem(c *wire.Call) *wire.Response {
	f := readFields(c)
	s, missing := c.Books.Subscription(f.required("subscription"))
	change := invoicing.Change{Items: []invoicing.ItemChange{readItem(f, topLevel)}, Proration: readProration(f)}
	if refusal := cmp.Or(f.done(), wire.Problem(missing)); refusal != nil {
		return refusal
	}
	if p := c.Books.Update(s, change); p != nil {
		return wire.Problem(p)
	}
	return wire.Object(showItem(c, s, s.Items[len(s.Items)-1]))
}

// Item serves GET, POST and DELETE /v1/subscription_items/{id}.
func Item(c *wire.Call) *wire.Response {
	f, id := readFields(c), c.Request.PathValue("id")
	var change invoicing.Change
	switch c.Request.Method {
	case http.MethodPost:
		change = invoicing.Change{Items: []invoicing.ItemChange{readItem(f, topLevel)}, Proration: readProration(f)}
	case http.MethodDelete:
		change = invoicing.Change{Items: []invoicing.ItemChange{{Deleted: true}}, Proration: readProration(f)}
	}
	s, missing := c.Books.Owner(id)
	if refusal := cmp.Or(wire.Problem(missing), f.done()); refusal != nil {
		return refusal
	}
	if change.Items != nil {
		change.Items[0].ID = id
		if p := c.Books.Update(s, change); p != nil {
			return wire.Problem(p)
		}
	}
	if i := slices.IndexFunc(s.Items, func(it invoicing.Item) bool { return it.ID == id }); i >= 0 {
		return wire.Object(showItem(c, s, s.Items[i]))
	}
	return wire.Object(deleted("subscription_item", id))
}

// ListItems serves GET /v1/subscription_items.
func ListItems(c *wire.Call) *wire.Response {
	f := readFields(c)
	s, missing := c.Books.Subscription(f.required("subscription"))
	if missing != nil {
		return cmp.Or(f.refusal, wire.Problem(missing))
	}
	return listOf(f, "/v1/subscription_items", showItems(c, s))
}
