package deprecated

import "testing"

func TestFields(t *testing.T) {
	for _, tt := range []struct{ document, given, want string }{
		{"weir enqueue", `{"existing":9007199254740993,"bad":0}` + "\n", `{"existing":9007199254740993,"bad":0,"already_there":9007199254740993}` + "\n"},
		{"weir list", `{"existing":1}`, `{"existing":1}`},
		{"weir status", `{"relay":null,"reconcile":{"a.\"}":{"reported_failures":2},"b":{}}}`, `{"relay":null,"reconcile":{"a.\"}":{"reported_failures":2,"suspects":2},"b":{}}}`},
		{"weir reconcile", `{"lanes": [ {"buckets":[{"status":"in_flight"}, {"status":"agrees"}]} ]}`,
			`{"lanes": [ {"buckets":[{"status":"in_flight","standing":"moving"}, {"status":"agrees","standing":"agrees"}]} ]}`},
		{"weir recover", `{"items":[{"to":""},{"to":"pending"},{"to":"x","as":"y"}]}`, `{"items":[{"to":""},{"to":"pending","as":"pending"},{"to":"x","as":"y"}]}`},
	} {
		if got := string(Fields(tt.document, []byte(tt.given))); got != tt.want {
			t.Errorf("%s:\n got %s\nwant %s", tt.document, got, tt.want)
		}
	}
}
