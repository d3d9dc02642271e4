package sandbox

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"slices"
)

var uuid = regexp.MustCompile(`^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$`)

// UUID returns an id that depends only on its arguments.
func UUID(parts ...any) string {
	h := sha256.Sum256(fmt.Appendln(nil, parts...))
	return fmt.Sprintf("%x-%x-%x-%x-%x", h[:4], h[4:6], h[6:8], h[8:10], h[10:16])
}

// AddCustomer adds a customer, or replaces the one with its ID, and returns the ID. Other customers lose its aliases.
func (s *Sandbox) AddCustomer(c Customer) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	c.ID, c.Aliases = cmp.Or(c.ID, UUID("customer", len(s.customers))), append([]string{}, c.Aliases...)
	for i, other := range s.customers {
		if slices.ContainsFunc(other.Aliases, c.Has) {
			s.customers[i].Aliases = slices.DeleteFunc(slices.Clone(other.Aliases), c.Has)
		}
	}
	s.customers = append(slices.DeleteFunc(s.customers, func(other Customer) bool { return other.ID == c.ID }), c)
	return c.ID
}

// Customers returns all customers, also the archived ones.
func (s *Sandbox) Customers() []Customer {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.customers)
}

// Customer returns the customer with an id or alias.
func (s *Sandbox) Customer(name string) (Customer, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if i := slices.IndexFunc(s.customers, func(c Customer) bool { return c.Has(name) }); i >= 0 {
		return s.customers[i], true
	}
	return Customer{}, false
}

func (s *Sandbox) listCustomers(r *http.Request) (any, error) {
	query := r.URL.Query()
	ids, alias := query["customer_ids"], query.Get("ingest_alias")
	if err := checkIDs(ids); err != nil {
		return nil, err
	}
	return Page(s, r, slices.DeleteFunc(s.Customers(), func(c Customer) bool {
		return (c.ArchivedAt != nil) != (query.Get("only_archived") == "true") ||
			ids != nil && !slices.Contains(ids, c.ID) || alias != "" && !slices.Contains(c.Aliases, alias)
	}))
}

func checkIDs(ids []string) error {
	if len(ids) > 100 || slices.ContainsFunc(ids, func(id string) bool { return !uuid.MatchString(id) }) {
		return errors.New("customer_ids must be at most 100 UUIDs")
	}
	return nil
}

func (s *Sandbox) createCustomer(r *http.Request) (any, error) {
	var in struct {
		Name    string   `json:"name"`
		Aliases []string `json:"ingest_aliases"`
	}
	if err := Decode(r, &in); err != nil {
		return nil, err
	}
	for _, alias := range in.Aliases {
		if _, taken := s.Customer(alias); taken {
			return nil, Errorf(http.StatusConflict, "the ingest alias %q is in use", alias)
		}
	}
	c, _ := s.Customer(s.AddCustomer(Customer{Name: in.Name, Aliases: in.Aliases}))
	return map[string]any{"data": c}, nil
}
