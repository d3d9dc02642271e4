package main

import (
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/weirtest"
)

// The accounts of schema.sql.
const (
	paying = "/accounts/1"
	free   = "/accounts/2"
)

func TestMain(m *testing.M) { pgtest.Main(m) }

// start returns the application on a new database, and that database's URL. In your own tests, use the database that
// your migrations make in place of pgtest's.
func start(t *testing.T) (app, string) {
	db := pgtest.Migrated(t)
	schema, err := os.ReadFile("schema.sql")
	if err != nil {
		t.Fatal(err)
	}
	db.Exec(t, string(schema))
	return app{db: db.Pool()}, db.URL()
}

func (a app) request(method, path string) *httptest.ResponseRecorder {
	response := httptest.NewRecorder()
	a.routes().ServeHTTP(response, httptest.NewRequest(method, path, nil))
	return response
}

func (a app) prompt(account string, tokens int) (status int) {
	return a.request(http.MethodPost, account+"/completions?prompt="+strings.Repeat("a+", tokens)).Code
}

func TestOnlyPayingAccountsAreBilled(t *testing.T) {
	a, url := start(t)
	billing := weirtest.New(t, url, "weir.yaml")

	a.prompt(paying, 1200)
	a.prompt(paying, 534)
	a.prompt(free, 900)

	billing.AssertBilled("cus_Q1", "input_tokens", 1734)
	billing.AssertBilled("cus_Q1", "output_tokens", 867)
}

func TestFreePlanIsCapped(t *testing.T) {
	a, url := start(t)
	weirtest.New(t, url, "weir.yaml")

	var requests sync.WaitGroup
	var refused atomic.Int32
	for range 8 {
		requests.Go(func() {
			if a.prompt(free, 300) == http.StatusPaymentRequired {
				refused.Add(1)
			}
		})
	}
	requests.Wait()
	if refused.Load() != 5 {
		t.Errorf("%d requests were refused, want 5", refused.Load())
	}
	page := a.request(http.MethodGet, free+"/usage").Body.String()
	if !strings.Contains(page, "900 of your 1000") || !strings.Contains(page, "<td>450</td>") {
		t.Errorf("the page lacks the usage:\n%s", page)
	}

	if _, err := a.db.Exec(t.Context(), `UPDATE accounts SET stripe_customer_id = 'cus_Q2' WHERE id = 2`); err != nil {
		t.Fatal(err)
	}
	if status := a.prompt(free, 300); status != http.StatusOK {
		t.Errorf("after subscribing, the status is %d", status)
	}
}
