package sqs

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/exporter/internal/envelope"
	"github.com/weir-relay/weir/machine"
)

// These tests play the responses of SQS that goaws never gives.

func newItems(payloads ...string) (items []machine.Item) {
	for i, p := range payloads {
		items = append(items, machine.Item{
			FirstAttempt: true, Identity: sha256.Sum256(fmt.Append(nil, i)), TenantKey: "acme", SubjectKind: "usage", SubjectRef: "order:17",
			Mode: "live", Payload: []byte(p), Traceparent: "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01",
		})
	}
	return items
}

// deliver delivers items, and compares the kind and the code of each outcome.
func deliver(t *testing.T, e *Exporter, items []machine.Item, want ...string) []exporter.Outcome {
	t.Helper()
	got := e.Deliver(t.Context(), items)
	for i, o := range got {
		if strings.TrimSpace(o.Kind.String()+" "+o.Code) != want[i] {
			t.Errorf("item %d: got %+v, want %s", i, o, want[i])
		}
	}
	return got
}

type request struct {
	QueueURL string
	Entries  []struct{ ID, MessageBody string }
	header   http.Header
}

// script starts a server, and returns its address and how many requests it has got.
func script(t *testing.T, respond func(http.ResponseWriter, *request)) (string, *atomic.Int64) {
	requests := new(atomic.Int64)
	s := httptest.NewServer(handler(t, func(w http.ResponseWriter, r *request) {
		requests.Add(1)
		respond(w, r)
	}))
	t.Cleanup(s.Close)
	return s.Listener.Addr().String(), requests
}

func handler(t *testing.T, respond func(http.ResponseWriter, *request)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		got := &request{header: r.Header}
		if err := json.NewDecoder(r.Body).Decode(got); err != nil {
			t.Error(err)
		}
		respond(w, got)
	}
}

// refuse responds with an error. older is its name in the query protocol, or "".
func refuse(w http.ResponseWriter, status int, name, older string) {
	if older != "" {
		w.Header().Set("X-Amzn-Query-Error", older+";Sender")
	}
	w.WriteHeader(status)
	fmt.Fprintf(w, `{"__type": "com.amazonaws.sqs#%s", "message": "why\nx-amz-security-token:marked"}`, name)
}

// each takes the messages whose bodies are numbers or long, and refuses the others with their bodies as the error's name.
func each(w http.ResponseWriter, r *request) {
	response := map[string][]map[string]string{}
	for _, n := range r.Entries {
		if body := n.MessageBody; body[0] != '"' || len(body) > 100 {
			response["Successful"] = append(response["Successful"], map[string]string{"Id": n.ID, "MessageId": "m"})
		} else if body != `"unnamed"` {
			response["Failed"] = append(response["Failed"], map[string]string{"Id": n.ID, "Code": strings.Trim(body, `"`)})
		}
	}
	_ = json.NewEncoder(w).Encode(response)
}

func TestResponses(t *testing.T) {
	t.Setenv("AWS_MAX_ATTEMPTS", "5")
	t.Setenv("AWS_USE_FIPS_ENDPOINT", "true")
	const retry, rejected, held = exporter.Retry, exporter.Rejected, exporter.Quarantined
	for _, tt := range []struct {
		status      int
		name, older string
		kind        exporter.Kind
		health      exporter.Health
		cost        machine.Cost
		code        string
		selected    exporter.Kind // if the item has selected the queue, and that makes a difference
	}{
		{400, "QueueDoesNotExist", "AWS.SimpleQueueService.NonExistentQueue", retry, exporter.Unreachable, machine.Unsent, "no_queue", held},
		{400, "QueueDoesNotExist", "", retry, exporter.Unreachable, machine.Unsent, "no_queue", held},
		{403, "AccessDeniedException", "AccessDenied", retry, exporter.Unauthorized, machine.Unsent, "queue_forbidden", held},
		{400, "KmsDisabled", "KMS.DisabledException", retry, exporter.Unauthorized, machine.Unsent, "kms_refused", held},
		{403, "UnrecognizedClientException", "InvalidClientTokenId", retry, exporter.Unauthorized, machine.Unsent, "unauthorized", 0},
		{403, "InvalidSignatureException", "SignatureDoesNotMatch", retry, exporter.Unauthorized, machine.Unsent, "unauthorized", 0},
		{400, "ExpiredTokenException", "", retry, exporter.Unauthorized, machine.Unsent, "unauthorized", 0},
		{403, "Firewall", "", retry, exporter.Unauthorized, machine.Waived, "unauthorized", 0},
		{403, "RequestThrottled", "RequestThrottled", retry, exporter.RateLimited, machine.Waived, "throttled", 0},
		{400, "KmsThrottled", "KMS.ThrottlingException", retry, exporter.RateLimited, machine.Waived, "throttled", 0},
		{503, "ThrottlingException", "", retry, exporter.RateLimited, machine.Waived, "throttled", 0},
		{400, "InvalidMessageContents", "", rejected, exporter.Healthy, machine.Counted, "message_invalid", 0},
		{400, "BatchRequestTooLong", "AWS.SimpleQueueService.BatchRequestTooLong", rejected, exporter.Healthy, machine.Counted, "too_large", 0},
		{500, "InternalFailure", "", retry, exporter.Unreachable, machine.Counted, "server_error", 0},
		{500, "InvalidMessageContents", "", retry, exporter.Unreachable, machine.Counted, "server_error", 0},
		{400, "New", "", retry, exporter.Unreachable, machine.Counted, "no_acknowledgement", 0},
		{307, "", "", retry, exporter.Unreachable, machine.Counted, "no_acknowledgement", 0},
		{200, "", "", retry, exporter.Unreachable, machine.Counted, "no_acknowledgement", 0},
	} {
		address, requests := script(t, func(w http.ResponseWriter, _ *request) {
			w.Header().Set("Location", "/again")
			refuse(w, tt.status, tt.name, tt.older)
		})
		e := connect(t, address, "usage")
		o := e.Deliver(t.Context(), newItems("1"))[0]
		if o.Kind != tt.kind || o.Health != tt.health || o.Cost != tt.cost || o.Code != tt.code || requests.Load() != 1 ||
			!slices.Contains(e.Codes(), o.Code) || strings.Contains(o.Detail, "marked") {
			t.Errorf("%d %s: got %+v after %d requests", tt.status, tt.name, o, requests.Load())
		}
		o = connect(t, address, "{kind}", "usage").Deliver(t.Context(), newItems("1"))[0]
		if o.Kind != cmp.Or(tt.selected, tt.kind) || tt.selected == held && o.Health != exporter.Healthy {
			t.Errorf("%d %s, for a queue that the item has selected: got %+v", tt.status, tt.name, o)
		}
	}
}

func TestPartialFailure(t *testing.T) {
	address, requests := script(t, each)
	e := connect(t, address, "usage")
	items := newItems("1", `"InvalidParameterValue"`, `"InternalError"`, `"RequestThrottled"`, `"unnamed"`, `"InvalidMessageContents"`, "2")
	items[5].FirstAttempt = false
	deliver(t, e, items, "accepted", "rejected message_invalid", "retry server_error", "retry throttled", "retry no_acknowledgement", "uncertain message_invalid", "accepted")
	if requests.Load() != 1 {
		t.Errorf("got %d requests", requests.Load())
	}
	e.settings.Repeat = false
	if deliver(t, e, items[2:4], "uncertain server_error", "retry throttled"); !e.Limits().Once {
		t.Error("the relay isn't told that it mustn't repeat items")
	}
}

// An error of the whole request rejects only the message that causes it.
func TestRefusedRequest(t *testing.T) {
	address, _ := script(t, func(w http.ResponseWriter, r *request) {
		for _, n := range r.Entries {
			if n.MessageBody == "2" {
				refuse(w, 400, "InvalidParameterValueException", "InvalidParameterValue")
				return
			}
		}
		each(w, r)
	})
	deliver(t, connect(t, address, "usage"), newItems("1", "2", "3"), "accepted", "rejected message_invalid", "accepted")
}

// The largest message goes alone, and one byte more isn't sent.
func TestSizes(t *testing.T) {
	address, requests := script(t, each)
	room := maxBytes - Defaults().newMessage(&newItems("")[0], envelope.Message{}).size
	text := func(n int) string { return `"` + strings.Repeat("x", n-2) + `"` }
	items := newItems(text(room), text(room+1), text(room/3), text(room/3), "\"\xff\"")
	deliver(t, connect(t, address, "usage"), items, "accepted", "rejected too_large", "accepted", "accepted", "rejected message_invalid")
	if requests.Load() != 2 {
		t.Errorf("got %d requests", requests.Load())
	}
}

// SQS would take a message behind one of the same group that it refuses.
func TestFailureInAGroup(t *testing.T) {
	address, _ := script(t, func(w http.ResponseWriter, r *request) {
		for _, n := range r.Entries {
			if n.MessageBody == "0" {
				t.Error("an item behind one that has failed was sent")
			}
		}
		each(w, r)
	})
	items := newItems("1", "2", `"InternalError"`, "3", "0", "4", "0")
	for i := range items {
		items[i].OrderKey = fmt.Sprint("key", i%2)
	}
	deliver(t, connect(t, address, "usage.fifo"), items,
		"accepted", "accepted", "retry server_error", "accepted", "retry handed_back", "accepted", "retry handed_back")
}

func TestCharacters(t *testing.T) {
	item := &newItems("{\"a\uffff\": \"\\\\\ufffe \ufffd 😀\"}")[0]
	item.SubjectRef = "a\x01"
	m := Defaults().newMessage(item, envelope.Message{Body: item.Payload})
	var got map[string]string
	if err := json.Unmarshal([]byte(*m.MessageBody), &got); err != nil || got["a\uffff"] != "\\\ufffe \ufffd 😀" || strings.ContainsFunc(*m.MessageBody, forbidden) {
		t.Errorf("got %q, %v", *m.MessageBody, err)
	}
	if a := m.MessageAttributes["weir-subject"]; *a.DataType != "Binary" || string(a.BinaryValue) != item.SubjectRef {
		t.Errorf("got %+v", a)
	}
	for key, kept := range map[string]bool{"cus_1/{x}": true, strings.Repeat("k", 128): true, strings.Repeat("k", 129): false, "a b": false, "é": false} {
		want := key
		if !kept {
			want = fmt.Sprintf("sha256:%x", sha256.Sum256([]byte(key)))
		}
		if got := group(&machine.Item{OrderKey: key}); got != want {
			t.Errorf("%q: got the group %s", key, got)
		}
	}
}

// Keys that are wrong pause the lane, and new ones in the SDK's file work without a restart.
func TestCredentialsFile(t *testing.T) {
	file := filepath.Join(t.TempDir(), "credentials")
	write := func(key string) {
		if err := os.WriteFile(file, []byte("[default]\naws_access_key_id = "+key+"\naws_secret_access_key = s\n"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("OLD")
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", file)
	t.Setenv("AWS_ACCESS_KEY_ID", "")
	address, _ := script(t, func(w http.ResponseWriter, r *request) {
		if strings.Contains(r.header.Get("Authorization"), "Credential=NEW/") {
			each(w, r)
		} else {
			refuse(w, 403, "UnrecognizedClientException", "InvalidClientTokenId")
		}
	})
	e := connect(t, address, "usage")
	deliver(t, e, newItems("1"), "retry unauthorized")
	write("NEW")
	deliver(t, e, newItems("1"), "accepted")
}

func TestNoRegion(t *testing.T) {
	t.Setenv("AWS_REGION", "")
	address, requests := script(t, each)
	e := connect(t, address, "to-{kind}", "usage", "other")
	o := deliver(t, e, newItems("1"), "retry no_credentials")[0]
	found := e.Check(t.Context())
	if o.Cost != machine.Unsent || requests.Load() != 0 || len(found) != 1 || !strings.Contains(found[0].What, "set AWS_REGION") {
		t.Errorf("got %+v, %+v", o, found)
	}
}

func TestOwnAuthority(t *testing.T) {
	server := httptest.NewTLSServer(handler(t, each))
	defer server.Close()
	s := Defaults()
	s.QueueURL = server.URL + "/1/usage"
	e, err := New(*s)
	if err != nil {
		t.Fatal(err)
	}
	defer e.Close()
	deliver(t, e, newItems("1"), "retry unreachable")
	file := filepath.Join(t.TempDir(), "ca.pem")
	if err := os.WriteFile(file, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("AWS_CA_BUNDLE", file)
	e.forget()
	deliver(t, e, newItems("1"), "accepted")
}

func TestCheck(t *testing.T) {
	redrive := func(to string) string {
		return `{"deadLetterTargetArn": "arn:aws:sqs:eu-west-1:1:` + to + `", "maxReceiveCount": 5}`
	}
	queues := map[string]attributes{
		"good":       {"MessageRetentionPeriod": "345600", "RedrivePolicy": redrive("group.fifo")},
		"unknown":    {"MessageRetentionPeriod": "345600", "RedrivePolicy": redrive("private")},
		"short":      {"MessageRetentionPeriod": "3600"},
		"late":       {"MessageRetentionPeriod": "60", "DelaySeconds": "60"},
		"redriven":   {"MessageRetentionPeriod": "345600", "RedrivePolicy": redrive("short")},
		"orphan":     {"MessageRetentionPeriod": "345600", "RedrivePolicy": redrive("missing")},
		"group.fifo": {"MessageRetentionPeriod": "1209600", "DeduplicationScope": "messageGroup"},
	}
	address, _ := script(t, func(w http.ResponseWriter, r *request) {
		switch name := path.Base(r.QueueURL); {
		case name == "private":
			refuse(w, 403, "AccessDeniedException", "AccessDenied")
		case queues[name] == nil:
			refuse(w, 400, "QueueDoesNotExist", "AWS.SimpleQueueService.NonExistentQueue")
		default:
			_ = json.NewEncoder(w).Encode(map[string]attributes{"Attributes": queues[name]})
		}
	})
	for queue, want := range map[string]exporter.Finding{
		"good":       {Severity: exporter.OK, What: "doesn't drop duplicates"},
		"group.fifo": {Severity: exporter.OK, What: "five minutes"},
		"unknown":    {Severity: exporter.Unchecked, What: "dead-letter queue private"},
		"short":      {Severity: exporter.Warning, What: "drops messages after 1h"},
		"redriven":   {Severity: exporter.Warning, What: "sooner than the queue"},
		"orphan":     {Severity: exporter.Warning, What: "is missing"},
		"private":    {Severity: exporter.Unchecked, What: "isn't allowed to read"},
		"late":       {Severity: exporter.Error, What: "before its delay"},
		"missing":    {Severity: exporter.Error, What: "there is no queue missing"},
	} {
		got := connect(t, address, queue).Check(t.Context())
		if len(got) != 1 || got[0].Severity != want.Severity || !strings.Contains(got[0].What, want.What) || (got[0].Fix == "") != (want.Severity == exporter.OK) {
			t.Errorf("%s: got %+v", queue, got)
		}
	}
}
