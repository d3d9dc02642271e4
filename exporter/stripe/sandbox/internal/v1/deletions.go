package v1

import (
	"cmp"

	"github.com/weir-relay/weir/exporter/stripe/sandbox/internal/wire"
	"github.com/weir-relay/weir/internal/trial/stripe/sandbox/metering"
)

func deleted(kind, id string) object { return object{"id": id, "object": kind, "deleted": true} }

// DeleteCustomer serves DELETE /v1/customers/{id}.
func DeleteCustomer(c *wire.Call) *wire.Response {
	if refusal := readFields(c).done(); refusal != nil {
		return refusal
	}
	id := c.Request.PathValue("id")
	return cmp.Or(wire.Problem(c.Books.DeleteCustomer(id)), wire.Object(deleted("customer", id)))
}

// refuseDeleted refuses a parameter that names a deleted customer.
func refuseDeleted(c *wire.Call, customer string) *wire.Response {
	if found, _ := c.World.Customer(customer); found.Deleted {
		return wire.Problem(metering.Missing("customer", customer, "customer"))
	}
	return nil
}

// customerFilter reads the parameter customer of a list.
func customerFilter(c *wire.Call, f *fields) string {
	customer := f.text("customer")
	if c.Books.DeletedUnlisted {
		f.refuse(refuseDeleted(c, customer))
	}
	return customer
}

// DeletePlan serves DELETE /v1/plans/{id}. A plan is a recurring price.
func DeletePlan(c *wire.Call) *wire.Response {
	p, missing := c.Books.Price(c.Request.PathValue("id"))
	if refusal := cmp.Or(wire.Problem(missing), readFields(c).done()); refusal != nil {
		return refusal
	}
	p.Deleted = true
	return wire.Object(deleted("plan", p.ID))
}
