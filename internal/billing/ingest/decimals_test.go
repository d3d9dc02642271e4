package ingest

import (
	"net/http"
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// A value with more than 20 decimals is rounded, as a number or a text, and its repeat is recognised.
func TestManyDecimals(t *testing.T) {
	db := pgtest.Migrated(t)
	server := serve(t, db.Pool())
	for range 2 {
		for _, e := range []string{
			event("a", `,"data":{"value":1.7488000000000005E-05}`),
			event("b", `,"data":{"value":"0.333333333333333333333333"}`),
		} {
			if status, said := post(t, server.URL, structuredType, e); status >= http.StatusMultipleChoices {
				t.Errorf("%d %s", status, said)
			}
		}
	}
	if got, want := recorded(t, db), "t m 0.00001748800000000001 {}; t m 0.33333333333333333333 {}"; got != want {
		t.Errorf("want %s, got %s", want, got)
	}
}
