package outbox

import (
	"encoding/json"
	"errors"
	"math"
	"reflect"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// usage is a valid item.
func usage(ref string) Item {
	return Item{
		TenantKey:      "t_1",
		SubjectRef:     ref,
		Mode:           "test",
		MappingVersion: "1",
		Payload:        paid("12.5"),
	}
}

// paid is a payload that Stripe takes.
func paid(value string) map[string]string {
	return map[string]string{"customer": "cus_1", "meter": "api_requests", "value": value, "timestamp": "2026-03-01T12:00:00Z"}
}

func with(change func(*Item)) Item {
	it := usage("usage:1")
	change(&it)
	return it
}

// A value that could not be billed exactly is refused, such as NaN.
func TestValidateRefuses(t *testing.T) {
	for name, tt := range map[string]struct {
		item  Item
		field string
	}{
		"no tenant":           {with(func(it *Item) { it.TenantKey = "" }), "tenant_key"},
		"long tenant":         {with(func(it *Item) { it.TenantKey = strings.Repeat("é", 256) }), "tenant_key"},
		"tenant not UTF-8":    {with(func(it *Item) { it.TenantKey = "t\xff" }), "tenant_key"},
		"separator":           {with(func(it *Item) { it.TenantKey = "a\x1fb" }), "tenant_key"},
		"long kind":           {with(func(it *Item) { it.SubjectKind = strings.Repeat("k", 64) }), "subject_kind"},
		"no ref":              {with(func(it *Item) { it.SubjectRef = "" }), "subject_ref"},
		"NUL":                 {with(func(it *Item) { it.SubjectRef = "a\x00" }), "subject_ref"},
		"newline":             {with(func(it *Item) { it.SubjectRef = "a\nb" }), "subject_ref"},
		"space at the end":    {with(func(it *Item) { it.SubjectRef = "a " }), "subject_ref"},
		"zero width":          {with(func(it *Item) { it.TenantKey = "a\u200bb" }), "tenant_key"},
		"decomposed":          {with(func(it *Item) { it.TenantKey = "e\u0301" }), "tenant_key"},
		"lost character":      {with(func(it *Item) { it.TenantKey = "\ufffd" }), "tenant_key"},
		"order key":           {with(func(it *Item) { it.OrderKey = "k\t" }), "order_key"},
		"source":              {with(func(it *Item) { it.Source = "\u00a0" }), "source"},
		"long traceparent":    {with(func(it *Item) { it.Traceparent = strings.Repeat("0", 256) }), "traceparent"},
		"long payload":        {with(func(it *Item) { it.Payload = map[string]string{"a": strings.Repeat("x", 1<<20)} }), "payload"},
		"long ref":            {with(func(it *Item) { it.SubjectRef = strings.Repeat("r", 1025) }), "subject_ref"},
		"exporter":            {with(func(it *Item) { it.Exporter = "Stripe" }), "exporter"},
		"exporter, digit":     {with(func(it *Item) { it.Exporter = "2stripe" }), "exporter"},
		"exporter, newline":   {with(func(it *Item) { it.Exporter = "stripe\n" }), "exporter"},
		"long exporter":       {with(func(it *Item) { it.Exporter = strings.Repeat("e", 64) }), "exporter"},
		"long account":        {with(func(it *Item) { it.DestinationAccount = strings.Repeat("a", 256) }), "destination_account"},
		"no mode":             {with(func(it *Item) { it.Mode = "" }), "mode"},
		"mode":                {with(func(it *Item) { it.Mode = "production" }), "mode"},
		"long mapping":        {with(func(it *Item) { it.MappingVersion = strings.Repeat("m", 64) }), "mapping_version"},
		"long order key":      {with(func(it *Item) { it.OrderKey = strings.Repeat("o", 256) }), "order_key"},
		"long source":         {with(func(it *Item) { it.Source = strings.Repeat("s", 256) }), "source"},
		"quarantine reason":   {with(func(it *Item) { it.QuarantineReason = "not known" }), "quarantine_reason"},
		"long reason":         {with(func(it *Item) { it.QuarantineReason = strings.Repeat("q", 64) }), "quarantine_reason"},
		"no payload":          {with(func(it *Item) { it.Payload = nil }), "payload"},
		"payload no object":   {with(func(it *Item) { it.Payload = []int{1} }), "payload"},
		"payload NaN":         {with(func(it *Item) { it.Payload = map[string]float64{"value": math.NaN()} }), "payload"},
		"payload broken":      {with(func(it *Item) { it.Payload = json.RawMessage(`{"a":`) }), "payload"},
		"payload empty":       {with(func(it *Item) { it.Payload = json.RawMessage{} }), "payload"},
		"payload not UTF-8":   {with(func(it *Item) { it.Payload = json.RawMessage("{\"a\":\"\xff\"}") }), "payload"},
		"payload key twice":   {with(func(it *Item) { it.Payload = json.RawMessage(`{"value":"1","value":"1000"}`) }), "payload"},
		"payload NUL":         {with(func(it *Item) { it.Payload = json.RawMessage(`{"a":"\u0000"}`) }), "payload"},
		"payload NUL from Go": {with(func(it *Item) { it.Payload = map[string]string{"a": "\x00"} }), "payload"},
		"payload high half":   {with(func(it *Item) { it.Payload = json.RawMessage(`{"a":"\ud83d"}`) }), "payload"},
		"payload two highs":   {with(func(it *Item) { it.Payload = json.RawMessage(`{"a":"\ud83d\ud83d"}`) }), "payload"},
		"payload low half":    {with(func(it *Item) { it.Payload = json.RawMessage(`{"a":"\uDE00"}`) }), "payload"},
	} {
		t.Run(name, func(t *testing.T) {
			err := tt.item.Validate()
			var field *FieldError
			if !errors.As(err, &field) || field.Field != tt.field {
				t.Fatalf("want a *FieldError about %s, got %v", tt.field, err)
			}
			if !strings.HasPrefix(err.Error(), tt.field+" ") {
				t.Errorf("the error must name the field: %s", err)
			}
		})
	}
}

// A payload that Stripe could never take is refused before it is sent to Postgres, with the field and the fix. Other
// lanes' payloads are free, and so are those that the producer holds back itself.
func TestValidateReadsPayloads(t *testing.T) {
	bad := map[string]string{"customer": "cus_1", "meter": "api_requests", "value": "1", "timestamp": "2026-03-01T12:00:00"}
	_, err := Enqueue(t.Context(), nil, with(func(it *Item) { it.Payload = bad })) // no transaction is needed
	const want = `item 0: payload can't be sent: timestamp names no time zone: "2026-03-01T12:00:00": end it in Z`
	if err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("want %q, got %v", want, err)
	}
	for _, free := range []Item{
		with(func(it *Item) { it.Payload, it.Exporter = bad, "webhook" }),
		with(func(it *Item) { it.Payload, it.QuarantineReason = bad, "unclear" }),
	} {
		if err := free.Validate(); err != nil {
			t.Error(err)
		}
	}
}

// What Validate lets through, Postgres must take: a refusal there costs the producer its transaction.
func TestValidateAgreesWithPostgres(t *testing.T) {
	long := func(n int) string { return strings.Repeat("é", n) }
	items := []Item{
		usage("plain"),
		with(func(it *Item) { it.TenantKey, it.SubjectKind, it.SubjectRef = long(255), long(63), long(1024) }),
		with(func(it *Item) { it.DestinationAccount, it.MappingVersion = long(255), long(63) }),
		with(func(it *Item) { it.Exporter = "a" + strings.Repeat("_", 62) }),
		with(func(it *Item) { it.OrderKey, it.Source, it.Traceparent = long(255), long(255), long(255) }),
		with(func(it *Item) { it.QuarantineReason = strings.Repeat("q", 63) }),
		with(func(it *Item) { it.SubjectRef, it.Mode = "\\ 😀", "live" }),
		with(func(it *Item) {
			it.SubjectRef, it.Exporter, it.Payload = "escapes", "free", json.RawMessage(`{"a":"\ud83d\uDE00 \\u0000 \u0001 \" \\","b":null}`)
		}),
		with(func(it *Item) {
			it.SubjectRef, it.Exporter, it.Payload = "<&>", "free", struct{ A string }{"<&>\u2028"}
		}),
		with(func(it *Item) { it.SubjectRef, it.Exporter, it.Payload = "empty", "free", json.RawMessage(`  {}  `) }),
	}
	for _, it := range items {
		if err := it.Validate(); err != nil {
			t.Errorf("%.20s: %v", it.SubjectRef, err)
		}
	}
	tx := begin(t, pgtest.Migrated(t))
	if _, err := Enqueue(t.Context(), tx, items...); err != nil {
		t.Error(err)
	}
}

func TestItemJSON(t *testing.T) {
	in := `{"tenant_key":"t_1","subject_ref":"usage:1","mode":"test","mapping_version":"1","payload":{"value":12.50000000000000000001}}`
	var it Item
	if err := json.Unmarshal([]byte(in), &it); err != nil {
		t.Fatal(err)
	}
	out, err := json.Marshal(it)
	if err != nil {
		t.Fatal(err)
	}
	if string(out) != in {
		t.Errorf("want every digit back:\n%s\n%s", in, out)
	}

	err = json.Unmarshal([]byte(`{"tenant_key":"t_1","subjekt_ref":"usage:1"}`), &it)
	if err == nil || !strings.Contains(err.Error(), "subjekt_ref") {
		t.Errorf("want an error that names the unknown key, got %v", err)
	}
	for _, two := range []string{`{"mode":"test","MODE":"live"}`, `{"mode":"test","mode":"live"}`, `{"payload":{"value":"1","value":"2"}}`} {
		if err := json.Unmarshal([]byte(two), &it); err == nil {
			t.Errorf("%s can be read in two ways, and is accepted", two)
		}
	}
	var none Item
	if err := json.Unmarshal([]byte(`{"tenant_key":"t_1"}`), &none); err != nil || none.Payload != nil {
		t.Errorf("want no payload, got %v, %v", none.Payload, err)
	}
}

// Enqueue's types let only a transaction in.
func TestOnlyTransactions(t *testing.T) {
	tx := reflect.TypeFor[pgx.Tx]()
	for _, not := range []reflect.Type{reflect.TypeFor[*pgxpool.Pool](), reflect.TypeFor[*pgxpool.Conn](), reflect.TypeFor[*pgx.Conn]()} {
		if not.Implements(tx) {
			t.Errorf("%v satisfies pgx.Tx: an item could be enqueued outside of the producer's transaction", not)
		}
	}
	if !reflect.TypeFor[*pgxpool.Tx]().Implements(tx) {
		t.Error("*pgxpool.Tx doesn't satisfy pgx.Tx")
	}
}

func FuzzPayload(f *testing.F) {
	for _, seed := range []string{`{}`, `{"a":"\u0000"}`, `{"a":"\ud83d\ude00"}`, `{"a":"\ud83d"}`, `{"a":"\\u0000"}`, `{"\ud83d\`, `{"a":"\\"}`} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, payload []byte) {
		it := usage("usage:1")
		it.Payload = json.RawMessage(payload)
		if err := it.Validate(); err == nil && !json.Valid(payload) {
			t.Errorf("%q is no JSON", payload)
		}
	})
}
