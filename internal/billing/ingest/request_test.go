package ingest

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/cloudevents/sdk-go/v2/binding"
	"github.com/cloudevents/sdk-go/v2/client"
	ce "github.com/cloudevents/sdk-go/v2/event"
	"github.com/cloudevents/sdk-go/v2/protocol"
	cehttp "github.com/cloudevents/sdk-go/v2/protocol/http"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/usage"
)

// What the official SDK sends in each content mode is one and the same event.
func TestOfficialSDK(t *testing.T) {
	db := pgtest.Migrated(t)
	server := serve(t, db.Pool())
	sent := ce.New()
	sent.SetID("id 1")
	sent.SetSource("https://example.com/api?a=b")
	sent.SetType("tokens")
	sent.SetSubject("zoë & co")
	sent.SetTime(time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC))
	sent.SetExtension("traceparent", "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01")
	if err := sent.SetData(ce.ApplicationJSON, map[string]any{"value": "12.50", "dimensions": map[string]string{"model": "large"}, "key": "k"}); err != nil {
		t.Fatal(err)
	}
	transport, err := cehttp.New(cehttp.WithTarget(server.URL+"/v1/events"), cehttp.WithHeader("Authorization", "Bearer "+token))
	if err != nil {
		t.Fatal(err)
	}
	c, err := client.New(transport)
	if err != nil {
		t.Fatal(err)
	}
	if result := c.Send(binding.WithForceBinary(t.Context()), sent); !protocol.IsACK(result) {
		t.Errorf("binary: %v", result)
	}
	if result := c.Send(binding.WithForceStructured(t.Context()), sent); !protocol.IsACK(result) {
		t.Errorf("structured: %v", result)
	}
	other := sent.Clone()
	other.SetID("id 2")
	request, err := cehttp.NewHTTPRequestFromEvents(t.Context(), server.URL+"/v1/events", []ce.Event{sent, other})
	if err != nil {
		t.Fatal(err)
	}
	request.Header.Set("Authorization", "Bearer "+token)
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	response.Body.Close()
	if response.StatusCode != http.StatusNoContent {
		t.Errorf("batch: %s", response.Status)
	}
	const one = `zoë & co tokens 12.50 2026-03-01 12:00:00 {"model": "large"} k`
	if got := recorded(t, db); got != one+"; "+one {
		t.Errorf("want two events, got %s", got)
	}
}

// The event of docs/billing/http.md is what the page says, and counts once if it is posted twice.
func TestDocumentedEvent(t *testing.T) {
	page, err := os.ReadFile("../../../docs/billing/http.md")
	if err != nil {
		t.Fatal(err)
	}
	_, rest, _ := strings.Cut(string(page), "application/cloudevents+json' -d '")
	body, _, found := strings.Cut(rest, "'\n")
	if !found {
		t.Fatal("the page shows no event")
	}
	db := pgtest.Migrated(t)
	server := serve(t, db.Pool())
	for range 2 {
		if status, said := post(t, server.URL, structuredType, body); status != 204 {
			t.Errorf("got %d %s", status, said)
		}
	}
	if got, want := recorded(t, db), `acme tokens 1734 {"model": "large"}`; got != want {
		t.Errorf("want %s, got %s", want, got)
	}
}

func TestRequests(t *testing.T) {
	const batch, binary = "application/cloudevents-batch+json", "ce-specversion: 1.0|ce-id: %s|ce-source: s|ce-type: m|ce-subject: t"
	for name, tt := range map[string]struct {
		kind, headers, body string
		status              int
		want                string // what is recorded, or part of the response
	}{
		"no data":             {structuredType, "", event("a"), 204, "t m 1 {}"},
		"null data":           {structuredType, "", event("a", `,"data":null,"time":null`), 204, "t m 1 {}"},
		"every digit":         {structuredType + "; charset=UTF-8", "", event("a", `,"data":{"value":0.10000000000000000001}`), 204, "t m 0.10000000000000000001 {}"},
		"base64":              {structuredType, "", event("a", `,"data_base64":"eyJ2YWx1ZSI6N30="`), 204, "t m 7 {}"},
		"empty batch":         {batch, "", `[]`, 204, ""},
		"binary":              {"application/json", fmt.Sprintf(binary, "a"), `{"value":-7}`, 204, "t m -7 {}"},
		"binary without data": {"", fmt.Sprintf(binary, "a"), ``, 204, "t m 1 {}"},
		"encoded header":      {"application/json", strings.Replace(fmt.Sprintf(binary, "a"), "subject: t", `subject: "zo%C3%AB \"x\""`, 1), `{}`, 204, `zoë "x" m 1 {}`},

		"bad ones in a batch": {batch, "", "[" + event("a") + `,7,` + event("b", `,"time":"noon"`) + `,{"id":"c"},` + event("d", `,"data":{"value":2}`) + "]", 400, `"refused":[` +
			`{"index":1,"error":"is a number: need an object"},{"index":2,"id":"b","error":"time is \"noon\": write it as in 2026-03-01T14:03:07Z"},{"index":3,"id":"c","error":"source is missing"}]`},
		"another key":      {structuredType, "", event("a", `,"data":{"tokens":7}`), 400, `data has the key \"tokens\": weir reads value, dimensions and key`},
		"data of two":      {"application/json", fmt.Sprintf(binary, "a"), `{"value":1}{"value":2}`, 400, "data: is not one JSON object: at byte 12"},
		"text as data":     {"text/plain", fmt.Sprintf(binary, "a"), `7`, 400, "weir reads JSON"},
		"a list as data":   {structuredType, "", event("a", `,"data":[1]`), 400, "data: is an array: need an object"},
		"both data":        {structuredType, "", event("a", `,"data":{},"data_base64":"e30="`), 400, "both data and data_base64"},
		"not base64":       {structuredType, "", event("a", `,"data_base64":"!"`), 400, "data_base64 is not Base64"},
		"number as base64": {structuredType, "", event("a", `,"data_base64":5`), 400, "data_base64 is a number"},
		"number as id":     {structuredType, "", `{"id":7}`, 400, "id is a number: need a string"},
		"number as a key":  {structuredType, "", event("a", `,"data":{"key":7}`), 400, "key is a number"},
		"not a number":     {structuredType, "", event("a", `,"data":{"value":"1,5"}`), 400, `value is \"1,5\": need a decimal number`},

		// encoding/json would take each of these for another event, or another value.
		"Latin-1":               {structuredType, "", event("a", `,"x":"`+"\xe9\""), 400, "invalid UTF-8"},
		"half a character":      {structuredType, "", strings.Replace(event("a"), `"a"`, `"\ud83d"`, 1), 400, "invalid surrogate pair"},
		"lost character":        {structuredType, "", event("req-\ufffd"), 400, "id has an invalid character"},
		"header in Latin-1":     {"application/json", fmt.Sprintf(binary, "%E9"), `{}`, 400, "id has an invalid character"},
		"subject twice":         {structuredType, "", event("a", `,"subject":"u"`), 400, "subject is there twice"},
		"Subject":               {structuredType, "", event("a", `,"Subject":"u"`), 400, `has the attribute \"Subject\": write subject`},
		"VALUE":                 {structuredType, "", event("a", `,"data":{"value":"1","VALUE":"1000"}`), 400, `data has the key \"VALUE\"`},
		"VALUE, binary":         {"application/json", fmt.Sprintf(binary, "a"), `{"VALUE":"1000"}`, 400, `data has the key \"VALUE\"`},
		"value twice":           {structuredType, "", event("a", `,"data":{"value":"1","value":"1000"}`), 400, "value is there twice"},
		"value twice in base64": {structuredType, "", event("a", `,"data_base64":"eyJ2YWx1ZSI6MSwidmFsdWUiOjJ9"`), 400, "value is there twice"},
		"dimension twice":       {structuredType, "", event("a", `,"data":{"dimensions":{"a":"1","a":"2"}}`), 400, "a is there twice"},
		"empty value":           {structuredType, "", event("a", `,"data":{"value":""}`), 400, "value is empty"},
		"null value":            {structuredType, "", event("a", `,"data":{"value":null}`), 204, "t m {}"},
		"one of them in a batch": {batch, "", "[" + event("a") + "," + event("b", `,"data":{"value":1,"value":2}`) + "]", 400,
			`"refused":[{"index":1,"id":"b","error":"value is there twice: keep one"}]`},

		// Each of these would be billed with a default in place of what its sender means.
		"empty time":        {structuredType, "", event("a", `,"time":""`), 400, `time is \"\"`},
		"empty time header": {"application/json", fmt.Sprintf(binary, "a") + "|ce-time: ", `{}`, 400, `time is \"\"`},
		"zero time":         {structuredType, "", event("a", `,"time":"0001-01-01T00:00:00Z"`), 400, `time is \"0001`},
		"timestamp":         {structuredType, "", event("a", `,"timestamp":1772373787`), 400, "send it as time"},
		"top-level value":   {structuredType, "", event("a", `,"value":7`), 400, "send it as data.value"},
		"value header":      {"", fmt.Sprintf(binary, "a") + "|ce-value: 7", ``, 400, "send it as data.value"},
		"quantity":          {structuredType, "", event("a", `,"Quantity":7`), 400, "send it as data.value"},
		"outer dimensions":  {structuredType, "", event("a", `,"dimensions":{"a":"b"}`), 400, "send it as data.dimensions"},
		"null batch":        {batch, "", `null`, 400, "is not a JSON array"},
		"other extensions":  {structuredType, "", event("a", `,"count":3,"sampledrate":2,"data":{"value":7}`), 204, "t m 7 {}"},

		"plain JSON":       {"application/json", "", "\ufeff" + event("a"), 204, "t m 1 {}"},
		"plain JSON batch": {"application/json; charset=utf-8", "", " [" + event("a") + "," + event("b") + "]", 204, "t m 1 {}; t m 1 {}"},
		"psql's time":      {structuredType, "", event("a", `,"time":"2026-03-01 14:03:07.5+01"`), 204, "t m 1 2026-03-01 13:03:07.5 {}"},
		"Ruby's time":      {structuredType, "", event("a", `,"time":"2026-03-01 14:03:07 -0100"`), 204, "t m 1 2026-03-01 15:03:07 {}"},
		"Unix time":        {structuredType, "", event("a", `,"time":"1772373787"`), 400, "write it as in"},
		"zone's name":      {structuredType, "", event("a", `,"time":"2026-03-01 14:03:07 CET"`), 400, "write it as in"},
		"no zone":          {structuredType, "", event("a", `,"time":"2026-03-01 14:03:07"`), 400, "write it as in"},
		"not gzip":         {structuredType, "Content-Encoding: gzip", event("a"), 400, "is not gzip"},

		"no subject":        {structuredType, "", strings.Replace(event("a"), "subject", "sub", 1), 400, "subject is missing: it names the tenant"},
		"long subject":      {structuredType, "", strings.Replace(event("a"), `"t"`, `"`+strings.Repeat("t", 256)+`"`, 1), 400, "subject has 256 bytes"},
		"another version":   {structuredType, "", strings.Replace(event("a"), "1.0", "0.3", 1), 400, "weir reads 1.0"},
		"header twice":      {"application/json", fmt.Sprintf(binary, "a") + "|ce-subject: u", `{}`, 400, "ce-subject is there 2 times"},
		"bare percent":      {"application/json", strings.Replace(fmt.Sprintf(binary, "a"), "subject: t", `subject: 50%`, 1), `{}`, 204, "50% m 1 {}"},
		"not JSON":          {structuredType, "", `{`, 400, "is not one JSON object"},
		"batch isn't one":   {batch, "", event("a"), 400, "is not a JSON array"},
		"no CloudEvent":     {"text/plain", "", `{}`, 415, "application/cloudevents+json"},
		"another charset":   {structuredType + "; charset=utf-16", "", `{}`, 415, "use UTF-8"},
		"compressed":        {structuredType, "Content-Encoding: br", `{}`, 415, "send it as it is"},
		"too many in batch": {batch, "", "[" + strings.Repeat("1,", 1000) + "1]", 413, "has 1001 events: send up to 1000"},
		"too large":         {structuredType, "", event("a", strings.Repeat(" ", 1<<20)), 413, "too large"},
	} {
		t.Run(name, func(t *testing.T) {
			db := pgtest.Migrated(t)
			server := serve(t, db.Pool())
			var headers []string
			if tt.headers != "" {
				headers = strings.Split(tt.headers, "|")
			}
			status, said := post(t, server.URL, tt.kind, tt.body, headers...)
			got := recorded(t, db)
			if status != tt.status || status == 204 && got != tt.want || status != 204 && !strings.Contains(said, tt.want) {
				t.Errorf("want %d %s\n got %d %s, recorded %s", tt.status, tt.want, status, said, got)
			}
			if name == "bad ones in a batch" && got != "t m 1 {}; t m 2 {}" {
				t.Errorf("want the good events recorded, got %s", got)
			}
		})
	}
}

// Whatever is sent, a request is refused or has valid events.
func FuzzRead(f *testing.F) {
	for _, seed := range []string{event("a"), "[" + event("a", `,"data":{"value":1e3,"dimensions":{"a":1}}`) + "]", `{"specversion":"1.0","data_base64":5}`, `{"":0}`, `[null]`, "\xff"} {
		for mode := range uint8(3) {
			f.Add(mode, "a", seed)
		}
	}
	f.Fuzz(func(t *testing.T, mode uint8, header, body string) {
		r := httptest.NewRequest(http.MethodPost, "/v1/events", strings.NewReader(body))
		r.Header.Set("Content-Type", []string{structuredType, "application/cloudevents-batch+json", "application/json"}[mode%3])
		if mode%3 == 2 {
			for _, name := range []string{"Specversion", "Id", "Source", "Type", "Subject"} {
				r.Header["Ce-"+name] = []string{header}
			}
			r.Header.Set("Ce-Specversion", "1.0")
		}
		all, err := read(r, 10, map[string]*Meter{"m": {ValueField: "a.b", Rules: usage.Rules{Dimensions: []string{"a"}}}})
		if err != nil {
			return
		}
		for _, e := range all.events {
			if err := e.Validate(); err != nil || e.ID == "" {
				t.Errorf("%+v: %v", e, err)
			}
		}
	})
}
