package main

import (
	_ "embed"
	"html/template"
	"net/http"
	"time"
)

//go:embed usage.html
var usageHTML string

var usagePage = template.Must(template.New("usage").Parse(usageHTML))

// usage is that of an account's current billing period.
type usage struct {
	Free               bool
	Input, Output, Cap int64
	Begins, Ends       time.Time
}

const usageSQL = `
SELECT stripe_customer_id IS NULL, input.total, output.total, input.begins, input.ends
  FROM accounts,
       weir.usage_so_far(id::text, 'input_tokens') input,
       weir.usage_so_far(id::text, 'output_tokens') output
 WHERE id = $1`

func (a app) showUsage(w http.ResponseWriter, r *http.Request, account int64) error {
	u := usage{Cap: freeTokens}
	err := a.db.QueryRow(r.Context(), usageSQL, account).Scan(&u.Free, &u.Input, &u.Output, &u.Begins, &u.Ends)
	if err != nil {
		return err
	}
	return usagePage.Execute(w, u)
}
