// Package archtest holds what weir's packages may import, with a reason each. It has only tests.
package archtest

import (
	"cmp"
	"encoding/json"
	"errors"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
)

const module = "github.com/weir-relay/weir/"

// siblings says which packages of weir each one may import; tests are free. Arrows go downwards.
var siblings = []struct {
	name string
	may  []string
	why  string // it may import no others
}{
	{"outbox", []string{"exporter/stripe/payload", "internal/base/strict", "internal/base/anytx"}, "a producer imports it: it brings nothing of the relay along but the rules for payloads and JSON"},
	{"outbox/gormoutbox", []string{"outbox"}, "it finds GORM's transaction, and leaves the rest to outbox"},
	{"usage", []string{"exporter/stripe/payload", "internal/base/strict", "internal/base/anytx"}, "a producer imports it: it brings nothing of the relay along but the rules for payloads and JSON"},
	{"usage/ingest", []string{"internal/base/setting", "internal/base/strict", "internal/base/times", "usage", "internal/base/fetch", "internal/core/fanout", "internal/base/pgerr", "internal/base/sorted"}, "it does what producers do, for those who can't reach the database"},
	{"inbox", []string{"internal/base/fetch"}, "a consumer imports it: it brings nothing of the relay along"},
	{"migrations", []string{"internal/base/connect", "internal/base/fetch", "internal/base/pgerr", "internal/base/wait", "internal/base/seed"}, "the schema is what the others agree on, and depends on none of them"},
	{"machine", []string{"internal/base/setting", "internal/base/fetch", "internal/core/turn", "internal/base/pgerr", "internal/base/wait"}, "who may do what is decided in one place, by nothing but the row and the database's clock"},
	{"replication/pgoutput", []string{"machine"}, "bytes in, changes out: it reaches nothing"},
	{"replication", []string{"internal/base/connect", "internal/base/crash", "internal/base/pgerr", "internal/base/setting", "machine", "replication/pgoutput", "internal/base/wait"}, "the stream tells where to look, and never decides: it knows states, not lanes"},
	{"checkpoint", []string{"internal/base/pgerr", "internal/base/connect", "machine", "replication", "replication/pgoutput", "internal/base/fetch", "internal/base/wait"}, "it counts what the stream reads, and knows nothing of sending"},
	{"exporter", []string{"machine"}, "the contract speaks of items, not of how they were found"},
	{"exporter/internal/route", []string{"exporter", "internal/base/sanitize", "internal/base/setting", "machine"}, "it is one rule for all brokers, so it knows none"},
	{"exporter/internal/envelope", []string{"exporter", "exporter/internal/valid", "internal/base/redact", "internal/base/sanitize", "internal/base/setting", "internal/base/strict", "machine"}, "it makes the messages of all destinations, so it knows none"},
	{"exporter/internal/envelope/envelopetest", []string{"exporter", "machine"}, "it tests the messages of any destination, so it knows none"},
	{"exporter/internal/risk", []string{"exporter", "internal/base/sanitize", "internal/base/units"}, "it is one scale for all brokers, so it knows none"},
	{"exporter/internal/risk/risktest", []string{"exporter"}, "it tests the check of any broker, so it knows none"},
	{"exporter/null", []string{"exporter", "machine"}, "an exporter sees the contract only"},
	{"exporter/nats", []string{"exporter", "exporter/internal/envelope", "exporter/internal/risk", "exporter/internal/route", "internal/base/crash", "internal/base/sanitize", "internal/base/secure", "internal/base/setting", "internal/base/units", "machine", "exporter/internal/verdict", "exporter/internal/valid"}, "an exporter sees the contract only"},
	{"exporter/exportertest", []string{"exporter", "internal/base/wait", "internal/lab/proxy", "machine"}, "it tests any exporter, so it knows none"},
	{"exporter/webhook", []string{"exporter", "exporter/internal/envelope", "internal/base/setting", "internal/base/strict", "internal/base/transmit", "machine", "exporter/internal/verdict", "exporter/internal/risk", "exporter/internal/valid"}, "an exporter sees the contract only"},
	{"exporter/kafka", []string{"exporter", "exporter/internal/envelope", "exporter/internal/risk", "internal/base/units", "exporter/internal/route", "internal/base/sanitize", "internal/base/secure", "internal/base/setting", "machine", "exporter/internal/valid"}, "an exporter sees the contract only"},
	{"exporter/rabbitmq", []string{"exporter", "exporter/internal/envelope", "exporter/internal/risk", "internal/base/transmit", "internal/base/units", "exporter/internal/route", "internal/base/crash", "internal/base/sanitize", "internal/base/secure", "machine", "exporter/internal/verdict", "exporter/internal/valid", "internal/base/sorted"}, "an exporter sees the contract only"},
	{"exporter/metronome/sandbox", nil, "a stand-in that shared code with what it tests would share its mistakes"},
	{"exporter/metronome/internal/api", []string{"exporter/stripe/payload", "internal/base/sanitize", "internal/base/transmit"}, "it reads from Metronome, and knows no items"},
	{"exporter/metronome/billing", []string{"internal/core/settle", "exporter/metronome/internal/api", "invoice", "usage/periods"}, "it shows contracts and invoices, and sends nothing"},
	{"exporter/sqs", []string{"exporter", "exporter/internal/envelope", "exporter/internal/risk", "exporter/internal/route", "internal/base/sanitize", "internal/base/setting", "internal/base/transmit", "internal/base/units", "machine", "exporter/internal/verdict", "exporter/internal/valid"}, "an exporter sees the contract only"},
	{"exporter/metronome", []string{"internal/core/provider", "exporter/metronome/billing", "invoice", "usage/periods", "exporter", "exporter/metronome/internal/api", "reconcile", "exporter/stripe/payload", "internal/base/sanitize", "internal/base/transmit", "machine", "exporter/internal/verdict", "exporter/internal/risk", "exporter/internal/valid", "internal/base/sorted"}, "an exporter sees the contract only, and usage has one payload wherever it is billed"},
	{"exporter/stripe", []string{"exporter", "exporter/stripe/account", "exporter/stripe/evidence", "exporter/stripe/internal/api", "exporter/stripe/payload", "internal/base/sanitize", "internal/base/setting", "internal/base/strict", "internal/base/transmit", "machine", "reconcile"}, "an exporter sees the contract only"},
	{"exporter/stripe/account", []string{"exporter/stripe/internal/api", "exporter/stripe/payload", "internal/base/sanitize", "internal/base/sorted"}, "it knows meters, not items: whether an item is sent is the exporter's decision"},
	{"exporter/stripe/combinations", []string{"exporter/stripe/payload", "machine", "internal/base/fetch"}, "it counts for the exporter, which knows no database"},
	{"exporter/stripe/evidence", []string{"internal/core/settle", "usage/periods", "exporter/stripe/account", "exporter/stripe/internal/api", "exporter/stripe/payload", "internal/base/sanitize", "internal/base/strict", "invoice", "machine", "reconcile"}, "it shows the provider's records, and sends nothing"},
	{"exporter/stripe/internal/api", []string{"exporter/stripe/payload", "internal/base/sanitize", "internal/base/transmit"}, "it carries questions and answers, and knows none of them"},
	{"exporter/stripe/payload", []string{"internal/base/setting", "internal/base/sorted"}, "producers are held to it too: it reads text, and asks nobody"},
	{"exporter/stripe/reports", []string{"exporter/stripe", "exporter/stripe/evidence", "exporter/stripe/payload", "inbox", "machine", "reconcile", "exporter/stripe/internal/api", "internal/base/fetch", "internal/core/fanout"}, "what a report says is fetched by the exporter's client, and handled once"},
	{"exporter/stripe/sandbox", []string{"exporter/stripe/sandbox/fault", "exporter/stripe/sandbox/internal/v1", "exporter/stripe/sandbox/internal/v2", "exporter/stripe/sandbox/internal/wire", "exporter/stripe/sandbox/invoicing", "exporter/stripe/sandbox/ledger"},
		"a stand-in that shared code with what it tests would share its mistakes"},
	{"exporter/stripe/sandbox/internal/v1", []string{"exporter/stripe/sandbox/internal/wire", "exporter/stripe/sandbox/invoicing", "exporter/stripe/sandbox/ledger"}, "an endpoint words what the ledger says, and knows neither faults nor limits"},
	{"exporter/stripe/sandbox/internal/v2", []string{"exporter/stripe/sandbox/internal/wire", "exporter/stripe/sandbox/ledger"}, "the same"},
	{"exporter/stripe/sandbox/internal/wire", []string{"exporter/stripe/sandbox/invoicing", "exporter/stripe/sandbox/ledger"}, "the same"},
	{"exporter/stripe/sandbox/invoicing", []string{"exporter/stripe/sandbox/ledger"}, "what is invoiced is decided by subscriptions, the ledger and the time alone"},
	{"exporter/stripe/sandbox/ledger", nil, "what is billed is decided by events and the time alone"},
	{"exporter/stripe/sandbox/fault", nil, "which fault a request meets is decided by the request and the rules alone"},
	{"reconcile", []string{"machine", "internal/base/crash", "internal/base/wait", "internal/base/fetch", "internal/core/allowance", "internal/core/fanout", "internal/core/job", "internal/core/ledger", "internal/core/metric", "internal/core/turn", "internal/base/pgerr", "internal/base/sorted"}, "it compares what was accepted with the provider's records, whichever provider's they are"},
	{"invoice", []string{"internal/core/settle", "exporter/stripe/payload", "machine", "reconcile", "internal/base/fetch", "internal/core/fanout", "internal/core/ledger", "internal/core/turn", "internal/base/sorted", "internal/base/pgerr", "internal/core/allowance"}, "it compares items with invoices, whichever provider's they are, and usage has one payload wherever it is billed"},
	{"home", []string{"machine", "internal/base/fetch", "internal/base/sorted"}, "which copy of a database this is, the row and the server tell"},
	{"usage/attach", []string{"internal/base/wait", "internal/base/fetch", "internal/base/pgerr", "internal/base/sorted"}, "it writes SQL for a person to read, and counts nothing"},
	{"subscription", []string{"internal/base/catalog", "internal/base/cursor", "internal/base/pgerr", "internal/base/setting", "internal/base/fetch", "internal/core/job", "internal/base/sorted"}, "it does what producers do, for those that don't know of weir"},
	{"internal/app/retention", []string{"internal/base/wait", "machine"}, "it sets the pace; which rows may go is the machine's decision"},
	{"internal/base/cursor", nil, "it knows snapshots, and no table that keeps one"},
	{"internal/base/catalog", nil, "it knows views and tables, and nobody who reads them"},
	{"usage/periods", []string{"machine", "internal/base/catalog", "internal/base/fetch", "internal/core/fanout", "internal/core/turn"}, "it writes edges, and knows neither a provider nor how usage is counted"},
	{"usage/count", []string{"internal/base/catalog", "internal/base/cursor", "internal/base/crash", "internal/base/setting", "internal/base/wait", "machine", "internal/base/pgerr", "internal/base/fetch", "internal/core/fanout", "internal/core/job", "internal/core/provider", "internal/base/sorted"}, "usage becomes items of the outbox: it knows nothing of how those are sent"},
	{"relay/internal/arrivals", []string{"machine", "internal/base/fetch"}, "it finds new rows, and knows neither the stream nor who is woken"},
	{"internal/base/walend", nil, "it asks servers, and knows no stream"},
	{"relay", []string{"internal/core/job", "internal/base/walend", "relay/internal/arrivals", "internal/base/connect", "internal/base/crash", "internal/base/pgerr", "machine", "home", "replication", "replication/pgoutput", "checkpoint", "exporter", "reconcile", "relay/schedule", "internal/core/metric"}, "it joins the parts; which exporters there are is the program's business"},
	{"relay/schedule", []string{"exporter", "machine"}, "it decides by what it is told, and asks nobody"},
	{"internal/lab/sample", nil, "they are data"},
	{"internal/lab/sample/generate", []string{"outbox"}, "it makes what a producer makes"},
	{"internal/app/config", []string{"internal/app/follow", "internal/core/provider", "exporter", "exporter/stripe", "internal/base/redact", "internal/base/setting", "internal/base/units", "machine", "reconcile", "replication", "subscription", "usage/count", "usage/ingest", "internal/base/sorted"},
		"each part says what can be set of it, and what is wrong with that; settings are read without starting anything"},
	{"internal/base/setting", []string{"internal/base/redact", "internal/base/units"}, "whoever has settings checks them by it"},
	{"internal/base/connect", []string{"internal/base/crash", "internal/base/sorted"}, "every part reaches Postgres by it, whatever it does there"},
	{"internal/base/deprecated", nil, "it edits JSON, whoever has made it"},
	{"examples", []string{"internal/lab/sample"}, "it is a deprecated name of the sample"},
	{"internal/core/health", []string{"internal/base/pgerr", "internal/base/sanitize"}, "every part may have a problem"},
	{"internal/core/job", []string{"internal/base/connect", "internal/base/crash", "internal/base/fetch", "internal/base/pgerr", "internal/base/wait", "internal/core/health"}, "it runs any job, so it knows none"},
	{"internal/core/settle", nil, "it decides over plain values, without a database, a provider or a clock"},
	{"internal/core/provider", []string{"exporter/stripe/payload"}, "it holds facts, and asks nobody"},
	{"internal/base/crash", nil, "whatever runs may panic"},
	{"internal/base/wait", nil, "whatever runs may wait"},
	{"internal/base/pgerr", nil, "it explains errors of Postgres, whoever met them"},
	{"internal/app/daemon", []string{"internal/base/pgerr", "internal/app/unbilled", "internal/app/follow", "internal/core/health", "internal/core/job", "internal/core/provider", "internal/app/admin", "internal/base/walend", "relay/schedule", "internal/app/shards", "home", "usage/periods", "checkpoint", "exporter", "exporter/stripe/reports", "inbox", "internal/app/config", "internal/base/connect", "internal/app/console", "internal/base/crash", "internal/app/doctor", "internal/app/lanes", "internal/app/monitor", "internal/app/otlp", "internal/app/retention", "internal/base/sanitize", "internal/base/wait", "machine", "migrations", "reconcile", "relay", "replication", "subscription", "tracing", "usage/count", "usage/ingest", "internal/base/deprecated", "invoice", "internal/core/fanout", "internal/core/metric", "internal/base/sorted", "internal/app/payers"},
		"it joins what runs together, and knows no command line"},
	{"internal/app/shards", []string{"internal/app/config", "internal/base/connect", "internal/base/crash", "internal/core/fanout"}, "it reaches all databases, whatever is done there"},
	{"internal/app/explain", []string{"internal/app/follow", "internal/app/unbilled", "exporter/stripe/payload", "internal/base/connect", "internal/base/pgerr", "invoice", "machine", "usage/count", "internal/base/fetch", "internal/core/fanout", "internal/core/ledger", "internal/base/sorted", "internal/base/units"}, "it computes one report from what the databases have, and knows neither a provider nor who renders it"},
	{"internal/app/removal", []string{"internal/base/connect", "internal/base/pgerr", "internal/base/wait", "machine", "migrations", "replication", "internal/base/fetch"}, "it reads the catalog, and knows no version of the schema"},
	{"internal/app/admin", []string{"internal/app/unbilled", "internal/app/follow", "internal/core/settle", "internal/core/health", "internal/core/provider", "internal/base/wait", "internal/app/explain", "internal/app/shards", "checkpoint", "exporter/stripe/payload", "home", "internal/app/config", "internal/base/connect", "internal/app/lanes", "internal/app/monitor", "internal/base/pgerr", "internal/base/sanitize", "internal/base/setting", "internal/base/strict", "internal/base/units", "invoice", "machine", "outbox", "reconcile", "relay", "relay/schedule", "replication", "usage/count", "internal/core/action", "internal/base/sorted"},
		"it does what operators ask for, whoever asks: it knows no command line and no page"},
	{"internal/app/citus", []string{"internal/base/connect", "internal/base/fetch"}, "it knows the catalogs of Citus, and nothing of what relays do on the workers"},
	{"internal/app/doctor", []string{"internal/app/follow", "internal/app/citus", "checkpoint", "exporter", "home", "internal/app/config", "internal/base/connect", "internal/base/crash", "internal/app/monitor", "internal/base/pgerr", "internal/app/retention", "internal/base/sanitize", "internal/base/units", "machine", "migrations", "relay", "replication", "subscription", "usage/count", "internal/app/lanes", "internal/base/fetch", "internal/core/health", "reconcile", "internal/base/sorted"},
		"it tries what a relay does, and runs none; who asks prints what it finds"},
	{"internal/app/lanes", []string{"internal/core/provider", "home", "invoice", "usage/periods", "internal/base/connect", "exporter", "exporter/kafka", "exporter/metronome", "exporter/nats", "exporter/null", "exporter/rabbitmq", "exporter/sqs", "exporter/stripe", "exporter/webhook", "internal/app/config", "machine", "reconcile", "replication", "usage/count", "exporter/stripe/account", "usage", "exporter/stripe/payload", "internal/app/shards", "exporter/stripe/combinations", "exporter/stripe/reports", "internal/core/allowance", "internal/core/health", "internal/base/sorted", "internal/core/ledger"}, "it turns settings into what the parts take, and starts none of them"},
	{"internal/app/console", []string{"internal/app/admin", "internal/app/config", "internal/app/console/component", "internal/app/kit", "internal/app/shards", "internal/app/web", "internal/base/connect", "internal/base/pgerr", "internal/base/sanitize", "internal/base/sorted", "internal/base/wait", "machine"},
		"it shows what the database knows, and acts as the commands do: it knows no running relay"},
	{"internal/app/bulk", []string{"internal/base/connect", "internal/base/setting", "internal/base/strict", "internal/base/units", "outbox", "usage", "exporter/stripe/payload", "internal/app/bulk/ledger", "internal/app/bulk/resaved", "internal/base/times", "internal/base/crash", "internal/base/pgerr", "internal/base/sorted"}, "it reads files and does what producers do: it knows no relay, and no command line"},
	{"internal/app/bulk/ledger", []string{"internal/base/connect", "internal/base/strict", "usage", "internal/base/fetch"}, "it knows what was imported, and no format of files"},
	{"internal/app/bulk/resaved", []string{"outbox", "internal/base/fetch"}, "it knows items, and no format of files"},
	{"internal/app/monitor", []string{"internal/app/follow", "checkpoint", "exporter", "home", "internal/app/config", "internal/app/payers", "internal/app/unbilled", "internal/base/fetch", "internal/base/pgerr", "internal/base/sanitize", "internal/base/sorted", "internal/base/units", "internal/core/health", "internal/core/job", "internal/core/ledger", "internal/core/provider", "machine", "reconcile", "relay", "relay/schedule", "replication", "subscription", "usage/count", "usage/periods"},
		"it looks at the parts, and none of them knows of it"},
	{"internal/base/units", []string{"internal/base/redact"}, "whoever writes to people uses them"},
	{"tracing", []string{"exporter", "internal/base/sanitize", "machine", "relay"}, "it sees attempts that have ended, as any hook does"},
	{"internal/app/otlp", []string{"internal/base/crash", "internal/base/transmit"}, "it carries spans, and knows no item"},
	{"internal/base/transmit", nil, "it knows HTTP, and no provider"},
	{"internal/base/secure", nil, "it knows certificates, and nobody who has one"},
	{"internal/base/times", nil, "whoever reads times from outside uses it"},
	{"internal/base/strict", nil, "whoever reads JSON from outside uses it"},
	{"internal/base/sanitize", nil, "whoever shows texts from outside uses it"},
	{"internal/base/redact", nil, "what keeps secrets back knows none of those who have them"},
	{"internal/app/licences", nil, "they are data"},
	{"internal/app/licences/gather", nil, "it reads what go list says, not the program"},
	{"internal/lab/postgres", []string{"internal/base/wait"}, "it runs any Postgres, with or without weir's schema"},
	{"internal/lab/browser", []string{"internal/lab/tool"}, "it sees pages as a person does"},
	{"internal/lab/tool", nil, "it runs commands, and knows none of them"},
	{"internal/lab/rabbit", []string{"internal/lab/postgres", "internal/base/wait"}, "it runs any RabbitMQ; it takes its ports as the private Postgres does"},
	{"internal/lab/process", []string{"internal/lab/postgres", "internal/base/wait"}, "it runs weir as a process, and sees what a user sees; it takes its ports as the private server does"},
	{"internal/lab/demo", []string{"internal/lab/sample", "exporter/stripe/sandbox", "exporter/stripe/sandbox/fault", "internal/base/connect", "internal/lab/process", "internal/lab/postgres", "machine", "migrations", "outbox", "usage"},
		"the demo runs the program that users run, not its packages"},
	{"internal/lab/floor", []string{"internal/base/connect"}, "a bound of weir's speed shares none of its engine"},
	{"internal/lab/bench", []string{"internal/lab/torture/stage", "internal/lab/floor", "exporter/stripe/sandbox", "exporter/stripe/sandbox/fault", "internal/base/connect", "internal/lab/process", "internal/lab/postgres", "machine", "migrations", "outbox", "internal/base/wait"},
		"figures are taken from the program that users run, not from its packages; outbox is what a producer runs"},
	{"internal/lab/torture", []string{"exporter/stripe/sandbox", "exporter/stripe/sandbox/fault", "internal/lab/process", "internal/lab/postgres", "internal/lab/proxy", "internal/lab/torture/judge", "internal/lab/torture/stage", "machine", "migrations", "outbox", "internal/base/wait"},
		"faults reach weir only from outside: what is tested is the program that users run"},
	{"internal/lab/night", []string{"exporter/stripe/sandbox", "exporter/stripe/sandbox/fault", "internal/lab/pgtest", "internal/lab/process"}, "its troubles reach weir only from outside, and it repairs none"},
	{"internal/lab/torture/invoices", []string{"exporter/metronome/sandbox", "exporter/stripe/sandbox", "exporter/stripe/sandbox/invoicing", "internal/lab/process", "internal/lab/postgres", "internal/lab/torture/stage", "internal/base/wait"},
		"a model that shared code with weir would share its mistakes"},
	{"internal/lab/torture/shards", []string{"exporter/stripe/sandbox", "internal/lab/process", "internal/lab/postgres", "internal/lab/proxy", "internal/lab/torture/stage", "internal/base/wait"},
		"a model that shared code with weir would share its mistakes"},
	{"internal/lab/torture/stage", []string{"exporter/stripe/sandbox", "internal/lab/postgres"}, "the simulations share it, and so it shares no code with weir either"},
	{"internal/lab/torture/cmd", []string{"internal/lab/effort", "internal/lab/torture", "internal/lab/torture/invoices", "internal/lab/torture/shards", "internal/lab/torture/year"}, "it reads the command line, nothing else"},
	{"internal/lab/torture/judge", nil, "it judges weir by its documents, and shares nothing with it"},
	{"internal/lab/proxy", []string{"internal/base/wait"}, "it passes bytes on, and knows no protocol"},
	{"internal/lab/migration", []string{"internal/base/connect", "internal/lab/migration/schemafile", "internal/lab/postgres", "migrations"}, "it compares two schemas on a private server"},
	{"internal/lab/suite", []string{"internal/lab/effort", "internal/lab/pgtest"}, "it prepares a server for go test, and reads what that prints"},
	{"internal/lab/loopback", nil, "any test may use it"},
	{"internal/lab/pgtest", []string{"internal/base/connect", "internal/lab/loopback", "internal/lab/postgres", "internal/lab/tool", "migrations"}, "all tests use it, so it uses none of what they test but the schema and the way to it"},
	{"exporter/internal/verdict", []string{"exporter", "internal/base/sanitize", "internal/base/transmit", "machine"}, "it classifies answers, and knows no destination"},
	{"internal/app/web", []string{"internal/app/admin", "internal/app/config", "internal/app/monitor", "internal/base/crash", "internal/base/pgerr", "internal/base/sorted", "internal/base/units", "machine"}, "it knows no page and no host"},
	{"internal/app/web/charts", []string{"internal/app/monitor", "internal/app/web"}, "it knows no page"},
	{"internal/lab/loopback/weir", []string{"internal/lab/loopback"}, "it is the program"},
	{"internal/app/console/component", nil, "it knows templates, and no page"},
	{"internal/app/feature", []string{"internal/app/feature/bills", "internal/app/feature/cleanup", "internal/app/feature/cutover", "internal/app/feature/items", "internal/app/feature/load", "internal/app/feature/status", "internal/app/feature/trial", "internal/app/feature/usage", "internal/app/kit", "internal/app/feature/apptest", "internal/app/feature/setup"}, "it only lists the features"},
	{"internal/app/feature/bills", []string{"internal/app/admin", "internal/app/config", "internal/app/explain", "internal/app/feature/items", "internal/app/kit", "internal/app/lanes", "internal/app/monitor", "internal/app/web", "internal/app/web/charts", "internal/base/pgerr", "internal/base/sanitize", "internal/base/sorted", "internal/base/units", "internal/core/action", "internal/core/health", "invoice", "machine", "reconcile"}, "a feature knows no host"},
	{"internal/app/feature/cleanup", []string{"exporter/stripe/reports", "inbox", "internal/app/admin", "internal/app/config", "internal/app/feature/items", "internal/app/kit", "internal/app/retention", "internal/base/pgerr", "internal/base/units", "internal/core/action", "internal/core/provider", "machine", "internal/base/sorted"}, "a feature knows no host"},
	{"internal/app/feature/cutover", []string{"exporter", "internal/app/admin", "internal/app/config", "internal/app/kit", "internal/app/lanes", "internal/app/monitor", "internal/base/pgerr", "internal/base/units", "internal/core/action", "internal/core/health", "reconcile", "usage/count", "internal/base/sorted"}, "a feature knows no host"},
	{"internal/app/feature/items", []string{"internal/app/unbilled", "internal/app/admin", "internal/app/kit", "internal/app/monitor", "internal/app/web", "internal/base/crash", "internal/base/pgerr", "internal/base/sanitize", "internal/base/setting", "internal/base/sorted", "internal/base/strict", "internal/base/units", "internal/base/wait", "internal/core/action", "internal/core/health", "internal/core/provider", "machine", "reconcile", "usage/count"}, "a feature knows no host"},
	{"internal/app/feature/load", []string{"internal/app/admin", "internal/app/bulk", "internal/app/doctor", "internal/app/kit", "internal/app/lanes", "internal/base/connect", "internal/base/units", "internal/core/action", "internal/lab/sample", "machine", "outbox", "usage"}, "a feature knows no host"},
	{"internal/app/feature/status", []string{"internal/app/unbilled", "internal/app/admin", "internal/app/config", "internal/app/kit", "internal/app/monitor", "internal/app/web", "internal/app/web/charts", "internal/base/crash", "internal/base/pgerr", "internal/base/sanitize", "internal/base/sorted", "internal/base/units", "internal/base/wait", "internal/core/action", "internal/core/health", "machine", "relay", "replication", "subscription"}, "a feature knows no host"},
	{"internal/app/feature/trial", []string{"exporter/metronome/sandbox", "exporter/stripe/sandbox", "exporter/stripe/sandbox/fault", "internal/app/kit", "internal/base/crash", "internal/base/strict", "internal/core/action", "internal/lab/bench", "internal/lab/demo", "internal/app/config", "internal/base/sorted"}, "a feature knows no host"},
	{"internal/app/feature/usage", []string{"internal/app/follow", "internal/app/propose", "home", "internal/app/admin", "internal/app/kit", "internal/app/lanes", "internal/app/monitor", "internal/app/unbilled", "internal/app/web", "internal/app/web/charts", "internal/base/connect", "internal/base/pgerr", "internal/base/sanitize", "internal/base/units", "internal/core/action", "internal/core/health", "usage/attach", "usage/count"}, "a feature knows no host"},
	{"internal/app/kit", []string{"internal/base/units", "internal/app/unbilled", "exporter", "internal/app/admin", "internal/app/config", "internal/app/doctor", "internal/app/lanes", "internal/app/monitor", "internal/app/shards", "internal/app/web", "internal/base/connect", "internal/base/crash", "internal/base/deprecated", "internal/base/redact", "internal/base/sanitize", "internal/base/setting", "internal/core/action", "internal/core/health", "machine", "reconcile", "relay"}, "all commands use it, and it knows none of them"},
	{"internal/base/fetch", nil, "it reads rows, and knows no table"},
	{"internal/core/action", []string{"machine"}, "it knows how a change is confirmed, and no change"},
	{"internal/core/allowance", []string{"internal/base/fetch", "internal/core/turn", "machine"}, "it counts requests, and makes none"},
	{"internal/core/fanout", []string{"internal/base/crash"}, "it knows lists, and no database"},
	{"internal/core/ledger", []string{"internal/base/crash", "internal/base/fetch", "internal/core/fanout", "machine"}, "it reads what was sent, and knows neither a provider nor a verdict"},
	{"internal/core/metric", nil, "it declares metrics, and knows none of them"},
	{"internal/core/turn", []string{"internal/base/fetch"}, "it knows when a task is due, and not what it does"},
	{"internal/base/anytx", nil, "it knows the drivers that producers use, and no table"},
	{"exporter/internal/valid", []string{"exporter", "internal/base/secure", "internal/base/setting"}, "it checks settings, and knows no destination"},
	{"examples/saas", nil, "it uses what any application can"},
	{"internal/app/feature/apptest", []string{"internal/app/kit", "internal/app/rehearsal"}, "a feature knows no host"},
	{"internal/app/feature/setup", []string{"internal/core/provider", "internal/app/follow", "usage/count", "internal/app/config", "internal/app/kit", "internal/app/lanes", "internal/base/crash", "internal/core/action", "internal/app/propose"}, "a feature knows no host"},
	{"internal/app/payers", []string{"internal/base/connect", "internal/app/follow", "internal/base/catalog", "internal/base/wait", "internal/core/job", "internal/base/fetch", "internal/base/pgerr", "internal/base/units", "internal/core/health", "internal/core/ledger", "machine", "usage/periods"}, "it learns who pays, and knows no provider"},
	{"internal/app/rehearsal", []string{"internal/app/admin", "internal/app/config", "internal/app/daemon", "internal/app/lanes", "internal/base/connect", "internal/base/fetch", "internal/base/pgerr", "internal/base/seed", "internal/core/ledger", "machine", "migrations", "usage/count"}, "it works on test databases, and sends nothing"},
	{"internal/app/unbilled", []string{"internal/base/fetch", "internal/base/units", "machine"}, "it has statements, and knows no command"},
	{"internal/lab/torture/year", []string{"exporter/metronome/sandbox", "exporter/stripe/sandbox", "exporter/stripe/sandbox/invoicing", "internal/lab/process", "internal/lab/torture/stage"}, "it plays the application, and shares no code with weir"},
	{"internal/app/follow", []string{"internal/app/unbilled", "internal/base/sanitize", "internal/base/units", "internal/base/connect", "internal/base/fetch", "internal/base/pgerr",
		"internal/base/setting", "internal/base/sorted", "internal/base/wait", "internal/core/health", "usage/count"},
		"it applies its own settings, and knows no command"},
	{"weirtest", []string{"internal/app/admin", "internal/app/config", "internal/app/lanes", "internal/app/rehearsal", "internal/base/connect"}, "it only gives package rehearsal to the tests of applications"},
	{"internal/app/propose", []string{"internal/base/units", "internal/app/follow", "internal/app/config", "internal/base/connect", "internal/base/fetch", "internal/base/sanitize", "internal/core/action", "usage/attach", "usage/count"}, "it reads the catalog to propose a set-up, and knows no command"},
	{"internal/app/cli", []string{"exporter/metronome/sandbox", "..."}, "its commands reach every part"},
	{strings.TrimSuffix(module, "/"), []string{"exporter", "internal/app/cli"}, "it is the way in for a main of somebody else"},
	{"examples/exporter", []string{"exporter", "machine"}, "it shows what another module can do"},
	{"cmd/weir", nil, "main can't be imported, so it holds nothing that another program could want"},
}

// homes are the packages that some packages from elsewhere are for.
var homes = []struct {
	imported string // with what lies below it
	only     []string
	why      string // it is for no others
}{
	{"os/signal", []string{"internal/app/cli"}, "the process's signals belong to what main calls"},
	{"flag", []string{"examples/saas", "internal/lab/suite", "internal/lab/sample/generate", "internal/lab/torture/cmd"}, "weir's flags are cobra's"},
	{"github.com/spf13/cobra", []string{"internal/app/cli", "internal/app/kit", "internal/app/feature"}, "the command line is the program's business"},
	{"github.com/stripe/stripe-go", []string{"exporter/stripe", "exporter/stripe/account", "exporter/stripe/evidence", "exporter/stripe/internal/api"}, "one exporter knows Stripe's client"},
	{"github.com/twmb/franz-go", []string{"exporter/kafka"}, "one exporter knows Kafka's client"},
	{"github.com/aws", []string{"exporter/sqs"}, "one exporter knows AWS's SDK"},
	{"github.com/nats-io", []string{"exporter/nats"}, "one exporter knows the client of NATS"},
	{"github.com/rabbitmq/amqp091-go", []string{"exporter/rabbitmq", "internal/lab/rabbit"}, "one exporter speaks AMQP"},
	{"github.com/go-json-experiment/json", []string{"internal/base/strict"}, "one package knows which JSON is read in one way only"},
	{"go.opentelemetry.io", []string{"outbox", "tracing", "internal/app/otlp"}, "tracing has no part in delivery"},
	{"go.opentelemetry.io/otel/sdk", []string{"internal/app/otlp"}, "programs that import weir bring their own provider"},
	{"go.yaml.in/yaml", []string{"internal/app/config", "internal/app/propose", "internal/lab/torture/year", "usage/ingest"},
		"one package reads the settings, one writes them, one plays with those, and one has the OpenAPI description"},
	{"gorm.io", []string{"outbox/gormoutbox"}, "only those who use GORM are linked with it"},
	{"github.com/pressly/goose", []string{"migrations"}, "one package changes the schema"},
	{"github.com/prometheus", []string{"relay", "reconcile", "internal/app/daemon", "internal/core/metric"}, "what is counted below those two is answered to them, so the packages there need no registry"},
	{"github.com/jackc/pglogrepl", []string{"replication", "replication/pgoutput", "checkpoint", "internal/lab/floor", "internal/lab/torture"},
		"the replication protocol is spoken in one place; the others take its LSN, and what measures and checks weir speaks it bare"},
	{"database/sql", []string{"internal/base/anytx", "internal/base/connect", "migrations", "outbox", "outbox/gormoutbox", "inbox", "usage"}, "goose wants it, and so do some producers; all else is pgx"},
	{"math/rand", []string{"machine", "reconcile", "relay", "replication", "usage/count", "exporter/stripe/sandbox/fault", "internal/lab/sample/generate", "internal/lab/postgres", "internal/lab/bench", "internal/lab/demo", "internal/lab/torture", "internal/lab/torture/invoices", "internal/lab/torture/year", "internal/lab/torture/shards"},
		"it is for jitter and made-up data: nothing that identifies an item is random"},
}

// binary is what must not get into the program, with what lies below it.
var binary = []struct{ imported, why string }{
	{"testing", "tests stay tests"},
	{module + "internal/lab/pgtest", "tests stay tests"},
	{module + "internal/lab/proxy", "it breaks connections for tests"},
	{"github.com/twmb/franz-go/pkg/kfake", "it is a broker for tests"},
	{"github.com/cloudevents", "it panics at some events"},
	{"gorm.io", "it is for producers"},
	{"google.golang.org/grpc", "it is large, and spans go by HTTP"},
	{"net/http/pprof", "it shows memory to whoever asks"},
	{"plugin", "the program is static"},
	{"C", "the program is static"},
}

func TestSiblings(t *testing.T) {
	may, why := map[string][]string{}, map[string]string{}
	for _, rule := range siblings {
		may[rule.name], why[rule.name] = rule.may, rule.why
	}
	seen := map[string]bool{}
	for _, p := range packages(t, "./...") {
		name := strings.TrimPrefix(p.ImportPath, module)
		seen[name] = true
		for _, imported := range p.Imports {
			sibling, ours := strings.CutPrefix(imported, module)
			if ours && !slices.Contains(may[name], sibling) && !slices.Contains(may[name], "...") {
				t.Errorf("%s imports %s: %s", name, sibling, cmp.Or(why[name], "say in siblings whether it may, and why no others"))
			}
		}
	}
	for name := range why {
		if !seen[name] {
			t.Errorf("siblings: there is no package %s", name)
		}
	}
}

func TestHomes(t *testing.T) {
	for _, p := range packages(t, "./...") {
		name := strings.TrimPrefix(p.ImportPath, module)
		if within(name, "internal/app/feature") {
			name = "internal/app/feature"
		}
		for _, imported := range p.Imports {
			for _, rule := range homes {
				if within(imported, rule.imported) && !slices.Contains(rule.only, name) {
					t.Errorf("%s imports %s: %s", p.ImportPath, imported, rule.why)
				}
			}
		}
	}
}

func TestBinary(t *testing.T) {
	for _, p := range packages(t, "-deps", "./cmd/weir") {
		for _, ban := range binary {
			if within(p.ImportPath, ban.imported) {
				t.Errorf("weir is linked with %s: %s", p.ImportPath, ban.why)
			}
		}
	}
}

// What only tests need of other projects stays in the module internal/lab/thirdparty, and go install can build weir.
func TestModule(t *testing.T) {
	text, err := os.ReadFile("../../../go.mod")
	if err != nil {
		t.Fatal(err)
	}
	for _, word := range []string{"replace ", "thirdparty", "chromedp", "nats-server", "testcontainers", "uptrace/bun", "jmoiron/sqlx", "lib/pq"} {
		if strings.Contains(string(text), word) {
			t.Errorf("go.mod contains %q", word)
		}
	}
}

// within reports whether path is root or below it.
func within(path, root string) bool {
	return path == root || strings.HasPrefix(path, root+"/")
}

// listed is what go list says of a package.
type listed struct {
	ImportPath string
	Dir        string
	GoFiles    []string
	Imports    []string
	Export     string // the compiled package, if it was asked for
}

// packages lists packages as the program is built: without cgo.
func packages(t *testing.T, args ...string) []listed {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "go", append([]string{"list", "-json=ImportPath,Dir,GoFiles,Imports,Export"}, args...)...)
	cmd.Dir = "../../.."
	cmd.Env = append(cmd.Environ(), "CGO_ENABLED=0")
	out, err := cmd.Output()
	if err != nil {
		var exit *exec.ExitError
		if errors.As(err, &exit) {
			t.Fatalf("go list: %v: %s", err, exit.Stderr)
		}
		t.Fatalf("go list: %v", err)
	}
	var all []listed
	for d := json.NewDecoder(strings.NewReader(string(out))); ; {
		var p listed
		err := d.Decode(&p)
		if errors.Is(err, io.EOF) {
			return all
		}
		if err != nil {
			t.Fatalf("go list: %v", err)
		}
		all = append(all, p)
	}
}
