package config

import (
	"errors"
	"strings"
	"testing"
)

func TestRefusals(t *testing.T) {
	for name, tt := range map[string]struct {
		text string
		env  string
		want []string // parts of the message
	}{
		"key":             {text: "policy:\n  leese: 1m\n", want: []string{"w.yaml:2", "policy.leese", "did you mean lease?"}},
		"top key":         {text: "databse: {}\n", want: []string{"w.yaml:1", "databse", "did you mean database?"}},
		"far key":         {text: "log: {zzzzzzzz: 1}\n", want: []string{"must be one of level, format"}},
		"lane key":        {text: "lanes:\n  a:\n    stripe: {acount: x}\n", want: []string{"w.yaml:3", "lanes.a.stripe.acount", "did you mean account?"}},
		"lane name":       {text: "lanes: {EU-1: {}}\n", want: []string{`"EU-1" is not a valid lane name`}},
		"twice":           {text: "log: {level: info}\nhttp: {}\nlog: {level: warn}\n", want: []string{"w.yaml:3", "already set in line 1"}},
		"syntax":          {text: "log: [\n", want: []string{"w.yaml", "line"}},
		"tab":             {text: "log:\n\tlevel: info\n", want: []string{"Line 2 is indented with a tab"}},
		"no-break space":  {text: "log:\n  level:\u00a0info\n", want: []string{"Line 2 has a no-break space"}},
		"fence":           {text: "```yaml\nlog: {}\n```\n", want: []string{"Line 1 is the fence"}},
		"two documents":   {text: "log: {}\n---\nlog: {}\n", want: []string{"more than one YAML document"}},
		"list":            {text: "log: [a]\n", want: []string{"must contain keys, not a list"}},
		"scalar":          {text: "log: loud\n", want: []string{`must contain keys, not the value "loud"`}},
		"keys for value":  {text: "log: {level: {a: b}}\n", want: []string{"log.level", "must be a single value, not keys"}},
		"no value":        {text: "log:\n  level:\n", want: []string{"w.yaml:2", "log.level", "has no value"}},
		"merge":           {text: "x: &a {level: info}\nlog: {<<: *a}\n", want: []string{"unknown key"}},
		"duration":        {text: "policy: {lease: 5}\n", want: []string{`policy.lease: "5" is not a duration`, "30s"}},
		"zero":            {text: "policy: {lease: 0s}\n", want: []string{"policy.lease: 0s: must be more than 0"}},
		"int":             {text: "policy: {max_attempts: 1.5}\n", want: []string{"must be a whole number"}},
		"bool":            {text: "replication: {enabled: maybe}\n", want: []string{"must be true or false"}},
		"size":            {text: "replication: {max_retained_wal: 8GB}\n", want: []string{`"8GB" is not a size`, "GiB"}},
		"small limit":     {text: "replication: {max_retained_wal: 1MiB}\n", want: []string{"replication.max_retained_wal", "64MiB"}},
		"word":            {text: "log: {level: inof}\n", want: []string{`log.level: "inof": must be one of debug, info, warn, error`, "did you mean info?"}},
		"order":           {text: "lanes: {a: {order: fifo}}\n", want: []string{"best_effort, per_key"}},
		"url":             {text: "database: {url: 'postgres://u:hunter2@h:99999999/d'}\n", want: []string{"database.url", "not a connection string"}},
		"webhooks":        {text: "http: {webhooks: 9465}\n", want: []string{"http.webhooks", "is not an address"}},
		"one address":     {text: "http: {webhooks: '127.0.0.1:9464'}\n", want: []string{"http.webhooks", "is also http.listen"}},
		"webhook secret":  {text: "lanes: {a: {stripe: {webhook_secret: sk_test_1}}}\n", want: []string{"lanes.a.stripe.webhook_secret", "whsec_"}},
		"two secrets":     {text: "lanes: {a: {stripe: {webhook_secret: whsec_1, webhook_secret_file: f}}}\n", want: []string{"webhook_secret_file", "keep one of them"}},
		"poll":            {text: "lanes: {a: {stripe: {poll_error_reports: true}}}\nreconcile: {enabled: false}\n", want: []string{"poll_error_reports", "needs reconcile.enabled"}},
		"reads":           {text: "reconcile: {requests_per_hour: 0}\n", want: []string{"reconcile.requests_per_hour", "must be at least 1"}},
		"slot":            {text: "replication: {slot: My-Slot}\n", want: []string{"replication.slot"}},
		"status":          {text: "replication: {status_interval: 15s}\n", want: []string{"more than half of replication.wal_sender_timeout (20s)"}}, // the server would drop the stream
		"cap below base":  {text: "policy: {backoff_base: 1h}\n", want: []string{"policy.backoff_max: 15m is below policy.backoff_base (1h)"}},
		"cap and horizon": {text: "policy: {backoff_max: 20h}\n", want: []string{"policy.backoff_max", "must be less than policy.horizon (23h)"}},
		"keep windows":    {text: "usage: {keep_windows: 30d}\n", want: []string{"usage.keep_windows", "36 days"}},
		"horizon":         {text: "policy: {horizon: 23h59m}\n", want: []string{"policy.horizon", "add up to 24h or more"}},
		"lane's horizon":  {text: "lanes: {a: {horizon: 25h}}\n", want: []string{"lanes.a.horizon: 25h and policy.lease (2m) add up to 24h or more"}},
		"short horizon":   {text: "lanes: {a: {type: null, horizon: 2m}}\n", want: []string{"lanes.a.horizon: 2m isn't longer than policy.lease"}},
		"lease and send":  {text: "lanes: {a: {stripe: {timeout: 90s}}}\n", want: []string{"policy.lease: 2m is less than twice lanes.a.stripe.timeout (1m30s)"}}, // a call could outlast its lease
		"listen":          {text: "http: {listen: '9464'}\n", want: []string{"http.listen", "host:port"}},
		"publishable key": {env: "WEIR_STRIPE_KEY=pk_live_aaaaaaaaaaaaaaaa", want: []string{"publishable"}},
		"no key":          {env: "WEIR_STRIPE_KEY=whatever-this-is-secret", want: []string{"env WEIR_STRIPE_KEY: lanes.stripe.stripe.key", "sk_live_"}},
		"two keys":        {text: "lanes: {stripe: {stripe: {key_file: /x}}}\n", env: "WEIR_STRIPE_KEY=sk_test_aaaaaaaaaaaaaaaa", want: []string{"key_file", "keep one"}},
		"connect":         {text: "lanes: {stripe: {stripe: {connect: true}}}\n", want: []string{"connect: needs lanes.stripe.stripe.account"}},
		"rate":            {text: "lanes: {stripe: {stripe: {rate: -2}}}\n", want: []string{"-1 for no limit"}},
		"clear text":      {text: "lanes: {stripe: {stripe: {url: 'http://proxy.example'}}}\n", env: "WEIR_STRIPE_KEY=sk_live_aaaaaaaaaaaaaaaa", want: []string{"clear text"}},
		"no version":      {text: mapping("", "m: {meter: a}"), want: []string{"mapping.version: is missing"}},
		"no meter":        {text: mapping("1", "m: {}"), want: []string{"features.m.meter: is missing"}},
		"format":          {text: mapping("1", "m: {meter: a, format: int}"), want: []string{"w.yaml:1", "features.m.format", "integer, decimal"}},
		"feature's mode":  {text: mapping("1", "m: {meter: a, mode: prod}"), want: []string{`"prod": must be one of live, test`}},
		"since":           {text: mapping("1", "m: {meter: a, cutover: 2026-01-01}"), want: []string{`features.m.cutover: "2026-01-01" is not a time`}},
		"dimensions":      {text: mapping("1", "m: {meter: a, dimensions: [b, b]}"), want: []string{"features.m.dimensions", "each word once"}},
		"nested list":     {text: mapping("1", "m: {meter: a, dimensions: [[b]]}"), want: []string{"features.m.dimensions: must be a single value"}},
		"feature's key":   {text: mapping("1", "m: {metre: a}"), want: []string{"did you mean meter?"}},
		"two meter keys":  {text: "lanes: {a: {stripe: {meters: {t: {value_key: n}}, mapping: {version: 1, features: {m: {meter: t, value_key: v}}}}}}", want: []string{`features.m.value_key: "v" differs from meters.t ("n")`}},
		"stream address":  {text: "lanes: {a: {stripe: {stream_url: meter-events.stripe.com}}}", want: []string{"stream_url", "not an address"}},
		"concurrency":     {text: "lanes: {a: {stripe: {concurrency: -1}}}", want: []string{"concurrency: -1: must be at least 1"}},
		"variable":        {env: "WEIR_REPLICATION_SLOTT=x", want: []string{"env WEIR_REPLICATION_SLOTT", "did you mean WEIR_REPLICATION_SLOT?"}},
		"lane variable":   {env: "WEIR_LANES_OTHER_KEY=x", want: []string{"unknown variable"}},
		"no such lane":    {text: "lanes: {a: {}}", env: "WEIR_STRIPE_URL=x", want: []string{"no lane is named stripe: unset it"}},
		"value of env":    {env: "WEIR_POLICY_LEASE=2x", want: []string{`env WEIR_POLICY_LEASE: policy.lease: "2x" is not a duration`}},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := load(t, tt.text, tt.env)
			if _, ok := errors.AsType[*Error](err); !ok {
				t.Fatalf("got %v, want an *Error", err)
			}
			for _, want := range tt.want {
				if !strings.Contains(err.Error(), want) {
					t.Errorf("got  %v\nwant %q in it", err, want)
				}
			}
			for _, secret := range []string{"hunter2", "whatever-this"} {
				if strings.Contains(err.Error(), secret) {
					t.Errorf("the message gives a secret away: %v", err)
				}
			}
		})
	}
}

// mapping is a file whose lane has one feature.
func mapping(version, feature string) string {
	return "lanes: {a: {stripe: {mapping: {version: '" + version + "', features: {" + feature + "}}}}}\n"
}
