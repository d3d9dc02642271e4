package v1

import (
	"crypto/rand"

	"github.com/weir-relay/weir/exporter/stripe/sandbox/internal/wire"
	"github.com/weir-relay/weir/internal/trial/stripe/sandbox/metering"
)

type meterObject struct {
	ID                 string             `json:"id"`
	Object             string             `json:"object"`
	Created            int64              `json:"created"`
	CustomerMapping    customerMapping    `json:"customer_mapping"`
	DefaultAggregation defaultAggregation `json:"default_aggregation"`
	DisplayName        string             `json:"display_name"`
	EventName          string             `json:"event_name"`
	EventTimeWindow    *string            `json:"event_time_window"`
	Livemode           bool               `json:"livemode"`
	Status             string             `json:"status"`
	StatusTransitions  statusTransitions  `json:"status_transitions"`
	Updated            int64              `json:"updated"`
	ValueSettings      valueSettings      `json:"value_settings"`
}

type customerMapping struct {
	Key  string `json:"event_payload_key"`
	Type string `json:"type"`
}

type defaultAggregation struct {
	Formula string `json:"formula"`
}

type statusTransitions struct {
	DeactivatedAt *int64 `json:"deactivated_at"`
}

type valueSettings struct {
	Key string `json:"event_payload_key"`
}

func showMeter(m metering.Meter, live bool) meterObject {
	return meterObject{
		ID: m.ID, Object: "billing.meter", Created: m.Created.Unix(), Updated: m.Updated.Unix(), Livemode: live,
		CustomerMapping: customerMapping{m.CustomerKey, "by_id"}, DefaultAggregation: defaultAggregation{m.Formula},
		DisplayName: m.DisplayName, EventName: m.EventName, Status: m.Status, ValueSettings: valueSettings{m.ValueKey},
		EventTimeWindow: orNull(m.EventTimeWindow), StatusTransitions: statusTransitions{unix(m.DeactivatedAt)},
	}
}

// CreateMeter serves POST /v1/billing/meters.
func CreateMeter(c *wire.Call) *wire.Response {
	p, refusal := readForm(c, []string{"display_name", "event_name", "default_aggregation[formula]"}, "event_time_window",
		"customer_mapping[event_payload_key]", "customer_mapping[type]", "value_settings[event_payload_key]")
	if refusal != nil {
		return refusal
	}
	if len(p["display_name"]) > 250 {
		return wire.Invalid("display_name", "", "Invalid string: %s; must be at most 250 characters", wire.Shorten(p["display_name"]))
	}
	m := metering.Meter{
		ID: c.World.Prefix("mtr") + rand.Text(), EventName: p["event_name"], DisplayName: p["display_name"],
		Formula: p["default_aggregation[formula]"], EventTimeWindow: p["event_time_window"],
		CustomerKey: p["customer_mapping[event_payload_key]"], ValueKey: p["value_settings[event_payload_key]"],
	}
	if err := m.Validate(); err != nil {
		return wire.Invalid("", "", "Invalid meter: %v", err)
	}
	m, rival := c.World.AddMeter(m, c.Now())
	if rival != "" {
		return wire.Invalid("event_name", "", "An active meter already exists for the event name %q", p["event_name"])
	}
	c.Books.TellMeter("created", m)
	return wire.Object(showMeter(m, c.World.Live))
}

// GetMeter serves GET /v1/billing/meters/{id}.
func GetMeter(c *wire.Call) *wire.Response {
	return meter(c)(c.World.Meter(c.Request.PathValue("id")))
}

// UpdateMeter serves POST /v1/billing/meters/{id}: only the display name can be changed.
func UpdateMeter(c *wire.Call) *wire.Response {
	p, refusal := readForm(c, nil, "display_name")
	if refusal != nil {
		return refusal
	}
	return meter(c)(c.World.RenameMeter(c.Request.PathValue("id"), p["display_name"], c.Now()))
}

// DeactivateMeter serves POST /v1/billing/meters/{id}/deactivate.
func DeactivateMeter(c *wire.Call) *wire.Response {
	return setMeterStatus(c, metering.StatusInactive, "deactivated")
}

// ReactivateMeter serves POST /v1/billing/meters/{id}/reactivate.
func ReactivateMeter(c *wire.Call) *wire.Response {
	return setMeterStatus(c, metering.StatusActive, "reactivated")
}

func setMeterStatus(c *wire.Call, status, event string) *wire.Response {
	m, p := c.World.SetMeterStatus(c.Request.PathValue("id"), status, c.Now())
	if p == nil {
		c.Books.TellMeter(event, m)
	}
	return meter(c)(m, p)
}

// meter returns a function that turns the ledger's result into a response.
func meter(c *wire.Call) func(metering.Meter, *metering.Problem) *wire.Response {
	return func(m metering.Meter, p *metering.Problem) *wire.Response {
		if p != nil {
			return wire.Problem(p)
		}
		return wire.Object(showMeter(m, c.World.Live))
	}
}

// ListMeters serves GET /v1/billing/meters, newest first.
func ListMeters(c *wire.Call) *wire.Response {
	p, refusal := readForm(c, nil, "status", "limit", "starting_after", "ending_before")
	if refusal != nil {
		return refusal
	}
	if status := p["status"]; status != "" && status != metering.StatusActive && status != metering.StatusInactive {
		return wire.Invalid("status", "", "Invalid status: must be one of active or inactive")
	}
	var all []meterObject
	for _, m := range c.World.Meters(p["status"]) {
		all = append(all, showMeter(m, c.World.Live))
	}
	return page(p, all, "/v1/billing/meters", func(o meterObject) string { return o.ID })
}

// customerObject has only those of Stripe's fields that matter for metering.
type customerObject struct {
	ID       string            `json:"id"`
	Object   string            `json:"object"`
	Created  int64             `json:"created"`
	Email    *string           `json:"email"`
	Livemode bool              `json:"livemode"`
	Metadata map[string]string `json:"metadata"`
	Name     *string           `json:"name"`
}

func showCustomer(c metering.Customer, live bool) customerObject {
	return customerObject{
		ID: c.ID, Object: "customer", Created: c.Created.Unix(), Livemode: live, Metadata: map[string]string{},
		Name: orNull(c.Name), Email: orNull(c.Email),
	}
}

// CreateCustomer serves POST /v1/customers.
func CreateCustomer(c *wire.Call) *wire.Response {
	p, refusal := readForm(c, nil, "name", "email", "description", "test_clock", "metadata[*]")
	if refusal != nil {
		return refusal
	}
	made := metering.Customer{ID: "cus_" + rand.Text()[:14], Name: p["name"], Email: p["email"], TestClock: p["test_clock"]}
	return wire.Object(showCustomer(c.World.AddCustomer(made, c.Now()), c.World.Live))
}

// GetCustomer serves GET /v1/customers/{id}.
func GetCustomer(c *wire.Call) *wire.Response {
	found, p := c.World.Customer(c.Request.PathValue("id"))
	if p != nil {
		return wire.Problem(p)
	}
	if found.Deleted {
		return wire.Object(deleted("customer", found.ID))
	}
	return wire.Object(showCustomer(found, c.World.Live))
}

// accountObject has the fields that tell a client which account its key belongs to.
type accountObject struct {
	ID     string `json:"id"`
	Object string `json:"object"`
	Type   string `json:"type"`
}

// GetAccount serves GET /v1/account: the account of the key, or of Stripe-Account.
func GetAccount(c *wire.Call) *wire.Response {
	return wire.Object(accountObject{ID: c.World.Account, Object: "account", Type: "standard"})
}

// clockOf returns the id of a customer's test clock, or nil.
func clockOf(c *wire.Call, customer string) *string {
	found, _ := c.World.Customer(customer)
	return orNull(found.TestClock)
}
