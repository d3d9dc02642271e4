package sqs

import (
	"net/url"
	"regexp"
	"strings"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/exporter/internal/awslogin"
	"github.com/weir-relay/weir/exporter/internal/route"
	"github.com/weir-relay/weir/internal/base/setting"
)

// Type makes lanes of type sqs.
func Type() exporter.Type {
	return exporter.Type{Name: "sqs", Settings: func() exporter.Settings { return Defaults() }}
}

// Settings say where a lane's items go. The credentials are those that AWS's SDK finds.
type Settings struct {
	// URL of the queue, such as https://sqs.eu-west-1.amazonaws.com/123456789012/usage.fifo. weir sends its requests to
	// the host in this URL. In the queue's name, {kind} stands for the item's subject_kind, with its dots replaced by
	// hyphens. Required.
	QueueURL string `yaml:"queue_url"`
	// The values of subject_kind that may replace {kind} in the name of the topic, subject or queue. Items of other
	// kinds are quarantined (set aside unsent).
	Kinds []string `yaml:"kinds"`
	// Whether to send an item again if an earlier attempt may have arrived. Consumers must then ignore identifiers that
	// they have seen, since a FIFO queue does that for only five minutes. false: the item becomes uncertain instead,
	// and you decide whether to send it again.
	Repeat bool `yaml:"repeat"`
	// Maximum number of calls in flight, each with up to 10 messages.
	Concurrency int `yaml:"concurrency"`
	// How long one call may take.
	Timeout time.Duration `yaml:"timeout"`
	// Whether to leave out the attributes weir-tenant, weir-kind, weir-subject and weir-mode. A message then has room for 8
	// headers of yours instead of 4.
	OmitItemAttributes bool `yaml:"omit_item_attributes"`

	exporter.MessageSettings
}

var _ exporter.Doubtful = (*Settings)(nil)

// Defaults returns settings that lack only the queue.
func Defaults() *Settings {
	return &Settings{Repeat: true, Concurrency: 16, Timeout: 15 * time.Second}
}

const (
	fifoSuffix = ".fifo"
	maxName    = 80 // with the suffix
)

var (
	// queueURLs matches the endpoint, the account and the queue's name.
	queueURLs = regexp.MustCompile(`^(https?://[^/?#@{}\s]+)/([\w-]+)/([^/]+)$`)
	// names matches those that SQS allows.
	names = regexp.MustCompile(`^[\w-]+(\.fifo)?$`)
)

// address is a queue's URL in parts.
type address struct{ endpoint, account, name string }

// address returns the parts of QueueURL, which are empty if it isn't one.
func (s *Settings) address() address {
	if parts := queueURLs.FindStringSubmatch(s.QueueURL); parts != nil {
		return address{parts[1], parts[2], parts[3]}
	}
	return address{}
}

// url returns the URL of a queue of the same account.
func (a address) url(queue string) *string { return new(a.endpoint + "/" + a.account + "/" + queue) }

// host returns the endpoint's host without the port, or "" if it has none.
func (a address) host() string {
	u, err := url.Parse(a.endpoint)
	if err != nil {
		return ""
	}
	return strings.ToLower(u.Hostname())
}

// region returns the region that the host names, or "".
func (a address) region() string { return awslogin.Region(a.host()) }

// FIFO reports whether the queues keep the order in which messages arrive. That is of use only in a lane with an order.
func (s *Settings) FIFO() bool { return strings.HasSuffix(s.QueueURL, fifoSuffix) }

// route returns the rule for the items' queues. Pass its names through queue.
func (s *Settings) route() route.Rule {
	return route.Rule{Pattern: strings.TrimSuffix(s.address().name, fifoSuffix), Kinds: s.Kinds}
}

// queue returns the queue for a name of the route. SQS allows no dot but that of the suffix.
func (s *Settings) queue(name string) string {
	if name = strings.ReplaceAll(name, ".", "-"); s.FIFO() {
		return name + fifoSuffix
	}
	return name
}

// Allows reports whether the lane sends items of a subject_kind.
func (s *Settings) Allows(kind string) bool { return s.route().Allows(kind) }

// Validate implements exporter.Settings.
func (s *Settings) Validate() error {
	var wrong setting.Problems
	whole, rule := s.address().host() != "", s.route()
	wrong.Check(s.QueueURL != "", "queue_url", "is missing: set the queue's URL, which aws sqs get-queue-url prints")
	wrong.Check(s.QueueURL == "" || whole, "queue_url", "is not a queue's URL: write https://sqs.REGION.amazonaws.com/ACCOUNT/NAME")
	if whole {
		rule.Validate(&wrong, "queue_url")
		for _, name := range rule.Names() {
			name = s.queue(name)
			wrong.Check(names.MatchString(name) && len(name) <= maxName && !strings.Contains(rule.Pattern, "."), "queue_url",
				"doesn't end in a queue's name: use up to %d letters, digits, '_' and '-', and .fifo at the end for a FIFO queue", maxName)
		}
	}
	wrong.Check(s.Concurrency > 0, "concurrency", "%d: must be at least 1", s.Concurrency)
	s.messages().Validate(&wrong)
	return wrong.Err()
}

// Warnings implements exporter.Doubtful.
func (s *Settings) Warnings() error {
	var doubts setting.Problems
	a := s.address()
	doubts.Check(!strings.HasPrefix(a.endpoint, "http:") || setting.Loopback(a.host()), "queue_url",
		"items are sent to %s unencrypted: use https", setting.Text(a.host()))
	kinds := map[string]string{} // by queue
	for _, kind := range s.Kinds {
		queue := s.queue(strings.ReplaceAll(s.route().Pattern, route.Kind, kind))
		doubts.Check(kinds[queue] == "", "kinds", "%s and %s share the queue %s, since dots become hyphens: rename one if they need a queue each", kinds[queue], kind, setting.Text(queue))
		kinds[queue] = kind
	}
	return doubts.Err()
}

// New implements exporter.Settings.
func (s *Settings) New(exporter.Lane) (exporter.Exporter, error) { return New(*s) }
