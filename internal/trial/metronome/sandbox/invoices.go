package sandbox

import (
	"errors"
	"net/http"
	"slices"
)

// The patterns of the endpoints that weir calls for periods and invoices, for Refuse and Requests.
const (
	ListContracts = "POST /v2/contracts/list"
	ListProducts  = "POST /v1/contract-pricing/products/list"
	ListInvoices  = "GET /v1/customers/{customer}/invoices"
	GetInvoice    = "GET /v1/customers/{customer}/invoices/{invoice}"
)

func (s *Sandbox) handleBilling() {
	s.Handle(ListContracts, s.listContracts)
	s.Handle(ListProducts, s.listProducts)
	s.Handle(ListInvoices, s.listInvoices)
	s.Handle(GetInvoice, s.getInvoice)
	s.Handle("POST /v1/contracts/getContractRateSchedule", s.listRates)
	s.Handle("POST /v1/contract-pricing/products/create", s.createProduct)
	s.Handle("POST /v1/contract-pricing/rate-cards/create", s.createRateCard)
	s.Handle("POST /v1/contract-pricing/rate-cards/addRate", s.createRate)
	s.Handle("POST /v1/contracts/create", s.createContract)
	s.Handle("POST /v1/contracts/updateEndDate", s.updateEndDate)
	s.Handle("POST /v1/invoices/void", withID(func(id string) (string, error) { return id, s.Void(id) }))
	s.Handle("POST /v1/invoices/regenerate", withID(s.Regenerate))
}

func withID(do func(string) (string, error)) func(*http.Request) (any, error) {
	return func(r *http.Request) (any, error) {
		var in named
		if err := Decode(r, &in); err != nil {
			return nil, err
		}
		id, err := do(in.ID)
		return created(id), err
	}
}

// Invoices returns the invoices of the customer with an id, the oldest first. A draft has the usage so far.
func (s *Sandbox) Invoices(customer string) (all []Invoice) {
	b := s.book()
	defer b.Unlock()
	for _, in := range slices.Concat(b.invoices, s.drafts()) {
		if in.Status == "DRAFT" && (in.Customer == customer || in.contract.Payer == customer) {
			in.Items = s.rate(in.contract, in.From, in.To, s.Now())
		}
		if in.Customer == customer {
			all = append(all, in)
		}
		if in.contract.Payer == customer {
			copied := in
			copied.ID, copied.Type, copied.Customer, copied.Items = UUID("copy", in.ID), "USAGE_CONSOLIDATED", customer, slices.Clone(in.Items)
			for i := range copied.Items {
				copied.Items[i].Origin = map[string]string{"customer_id": in.Customer, "contract_id": in.Contract, "invoice_id": in.ID}
			}
			all = append(all, copied)
		}
	}
	slices.SortStableFunc(all, func(a, b Invoice) int { return a.Issued.Compare(b.Issued) })
	return all
}

// Void voids a finalized invoice.
func (s *Sandbox) Void(id string) error {
	b := s.book()
	defer b.Unlock()
	i := slices.IndexFunc(b.invoices, func(in Invoice) bool { return in.ID == id && in.Status == "FINALIZED" })
	if i < 0 {
		return errors.New("there is no such finalized invoice")
	}
	b.invoices[i].Status = "VOID"
	return nil
}

// Regenerate replaces a void invoice with one that has all usage so far, and returns its id.
func (s *Sandbox) Regenerate(id string) (string, error) {
	b := s.book()
	defer b.Unlock()
	i := slices.IndexFunc(b.invoices, func(in Invoice) bool { return in.ID == id && in.Status == "VOID" })
	if i < 0 || slices.ContainsFunc(b.invoices, func(in Invoice) bool { return in.Replaces == id }) {
		return "", errors.New("there is no such void invoice, or it is already regenerated")
	}
	in := b.invoices[i]
	in.ID, in.Status, in.Replaces, in.Items = UUID("regenerated", id), "FINALIZED", id, s.rate(in.contract, in.From, in.To, s.Now())
	b.invoices = append(b.invoices, in)
	return in.ID, nil
}

func (s *Sandbox) listInvoices(r *http.Request) (any, error) {
	customer, query := r.PathValue("customer"), r.URL.Query()
	if c, known := s.Customer(customer); !known || c.ID != customer {
		return nil, Errorf(http.StatusNotFound, "there is no customer with this id")
	}
	all := slices.DeleteFunc(s.Invoices(customer), func(in Invoice) bool {
		return query.Has("type") && in.Type != query.Get("type") || query.Has("status") && in.Status != query.Get("status")
	})
	if query.Get("sort") == "date_desc" {
		slices.Reverse(all)
	}
	for i := range all {
		if s.cfg.Invoicing.Summaries {
			all[i].Items = nil
		}
	}
	return Page(s, r, all)
}

func (s *Sandbox) getInvoice(r *http.Request) (any, error) {
	for _, in := range s.Invoices(r.PathValue("customer")) {
		if in.ID == r.PathValue("invoice") {
			return map[string]any{"data": in}, nil
		}
	}
	return nil, Errorf(http.StatusNotFound, "there is no such invoice")
}
