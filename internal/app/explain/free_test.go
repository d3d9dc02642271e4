package explain

import "testing"

// Free usage has a bill of its own, so the customer's has only what is owed.
func TestFreeUsage(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.exec(`UPDATE weir.customers SET customer = NULL WHERE tenant_key = 'acme'`)
	w.exec(`UPDATE weir.payers SET since = $1 WHERE customer IS NULL`, begins.Add(2*day))
	for _, meter := range []string{"tokens", "seats", "users", "stored"} {
		w.use("acme", meter, day, 4, "a")
		w.use("acme", meter, 3*day, 9, "a")
	}
	w.use("acme", "users", 3*day, 1, "b")
	w.send()
	r := w.read(Query{Name: "acme", At: begins})
	bills(t, r, "seats 9 free-9 = 0", "seats 4 = 4", "stored 9 free-9 = 0", "stored 4 = 4",
		"tokens 9 free-9 = 0", "tokens 4 = 4", "users 2 free-2 = 0", "users 1 = 1")
	says(t, r.Bills[0].Summary, "9 used free of charge")
}
