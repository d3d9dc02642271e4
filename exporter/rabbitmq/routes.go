package rabbitmq

import (
	"maps"
	"slices"
	"strings"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/weir-relay/weir/exporter/internal/risk"
	"github.com/weir-relay/weir/internal/base/sorted"
)

const fixMissing = "declare it, or correct the lane's settings exchange and routing_key"

// judge follows each routing key of a lane to its queues, and reports what loses items on the way or there.
func (h *host) judge(r *risk.Report, s *Settings) {
	switch x := h.exchanges[s.Exchange]; {
	case s.Exchange == "" && s.RoutingKey == "":
		r.Skip("set the lane's routing_key or exchange", "whether the lane's queues are durable, or drop messages: "+
			"each item's order_key names its queue")
		return
	case s.Exchange == "":
	case x == nil:
		r.Fail(fixMissing, "there is no exchange %s", s.Exchange)
		return
	case x.Internal:
		r.Fail("use another exchange", "exchange %s is internal, so it refuses all items", s.Exchange)
		return
	}
	for _, key := range s.route().Names() {
		w := walk{host: h, r: r, key: key, seen: map[string]bool{}, reached: map[string]*object{}}
		switch w.follow(s.Exchange); {
		case len(w.reached) > 0:
		case s.Exchange == "":
			r.Fail(fixMissing, "there is no queue %s", key)
		default:
			r.Fail("bind a queue", "no queue is bound to exchange %s for %s", s.Exchange, w.subject())
		}
		kept := slices.ContainsFunc(slices.Collect(maps.Values(w.reached)), func(q *object) bool { return !q.fleeting() })
		for _, queue := range sorted.Map(w.reached) {
			h.judgeQueue(r, queue, key, kept)
		}
	}
}

// walk finds the queues that messages with a routing key may reach.
type walk struct {
	*host
	r       *risk.Report
	key     string          // "": any, since it is the item's order_key
	seen    map[string]bool // exchanges
	reached map[string]*object
}

func (w *walk) subject() string {
	if w.key == "" {
		return "any order_key"
	}
	return "the routing key " + w.key
}

func (w *walk) reach(queue string) {
	if q := w.queues[queue]; q != nil {
		w.reached[queue] = q
	}
}

func (w *walk) follow(exchange string) {
	if exchange == "" {
		w.reach(w.key)
		return
	}
	x := w.exchanges[exchange]
	if x == nil || w.seen[exchange] {
		return
	}
	w.seen[exchange] = true
	if !x.Durable || x.AutoDelete {
		w.r.Warn("declare it anew, durable and without auto-delete", "exchange %s is transient or auto-delete: once it is gone, its queues miss items", exchange)
	}
	if !slices.Contains([]string{amqp.ExchangeDirect, amqp.ExchangeTopic, amqp.ExchangeFanout}, x.Type) {
		w.r.Skip("make sure that its bindings take all items", "how exchange %s routes, since its type is %s", exchange, x.Type)
	}
	routed := false // certainly
	for _, b := range w.bindings[exchange] {
		may, must := b.takes(x.Type, w.key)
		if routed = routed || must; may && b.To == "queue" {
			w.reach(b.Destination)
		} else if may {
			w.follow(b.Destination)
		}
	}
	if !routed {
		w.divert(x)
	}
}

// divert follows an exchange's alternate exchange, which gets what no binding takes.
func (w *walk) divert(x *object) {
	other, _ := x.Arguments["alternate-exchange"].(string)
	if policy := w.policies[x.Policy]; other == "" && policy != nil {
		other, _ = policy.Definition["alternate-exchange"].(string)
	} else if other == "" && x.Policy != "" {
		w.r.Skip("to check this, give the lane's RabbitMQ user the tag policymaker",
			"whether the policy \"%s\" gives the exchange \"%s\" an alternate exchange. If it does, items that match no "+
				"binding go there, and count as accepted", x.Policy, x.Name)
	}
	if other != "" {
		w.r.Warn("bind a queue for each routing key, or make sure that somebody reads the alternate exchange's queues",
			"exchange %s may pass %s on to its alternate exchange %s: those items count as accepted", x.Name, w.subject(), other)
		w.follow(other)
	}
}

// takes reports whether a binding of a type of exchange may take a message with a routing key, and whether it must.
func (b binding) takes(kind, key string) (may, must bool) {
	switch {
	case kind == amqp.ExchangeFanout, kind == amqp.ExchangeTopic && b.Key == "#":
		must = true
	case key == "":
		may = true
	case kind == amqp.ExchangeDirect:
		must = b.Key == key
	case kind == amqp.ExchangeTopic:
		must = matches(strings.Split(b.Key, "."), strings.Split(key, "."))
	default:
		may = true
	}
	return may || must, must
}

// matches reports whether the words of a routing key fit a pattern, in which * is one word, and # any number of them.
func matches(pattern, words []string) bool {
	fits := make([]bool, len(words)+1) // the pattern so far, with so many words
	fits[0] = true
	for _, p := range pattern {
		next := make([]bool, len(fits))
		for n := range next {
			if p == "#" {
				next[n] = fits[n] || n > 0 && next[n-1]
			} else {
				next[n] = n > 0 && fits[n-1] && (p == "*" || p == words[n-1])
			}
		}
		fits = next
	}
	return fits[len(words)]
}
