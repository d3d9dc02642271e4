package admin

import (
	"cmp"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/weir-relay/weir/internal/base/payload"
	"github.com/weir-relay/weir/internal/billing/reconcile"
	"github.com/weir-relay/weir/machine"
)

// Reason says why items wait for a person, and what to do. Its texts have no full stop.
type Reason struct {
	Code  string `json:"code"`
	Words string `json:"words"`
	Mend  string `json:"mend"`
	Act   string `json:"act"` // the name of the action that applies then

	place   place
	answers []answer // none stands for Act alone
}

// answer is a command that settles the items of a reason. A person fills in the ellipsis of its flags.
type answer struct{ act, flags, why string }

// The answers that several reasons have.
var (
	sendAsItIs = answer{"requeue", "", "only after you have fixed the cause"}
	newPayload = answer{"replace", "--payload '…'", "replace … with a JSON object of the keys to change; all selected items get it"}
	newTime    = answer{"replace", changeTime, "replace … with the right time"}
	newHeaders = answer{"replace", `--payload '{"weir_headers":{}}'`,
		"write all of the item's headers between the inner braces; the rest of the payload stays"}
	asIsOrFixed = []answer{sendAsItIs, newPayload}
)

const changeTime = `--payload '{"timestamp":"…"}'`

// commands returns the commands that preview the reason's answers, for ids or the flags of a filter.
func (r Reason) commands(selection string) (lines []string) {
	for _, a := range r.answers {
		lines = append(lines, command(a.why, "%s", strings.TrimSpace(a.act+" "+selection+" "+a.flags)))
	}
	if lines == nil {
		return []string{command("", "%s %s", r.Act, selection)}
	}
	return lines
}

// place is where a cause lies, which decides whether sending the item unchanged can help.
type place int

const (
	elsewhere  place = iota // weir can't look there
	inSettings              // of the lane
	inMeter                 // at Stripe
	inCustomer              // at Stripe
	inItem                  // which never changes
	inBroker                // its address, queues, permissions or room
	dropped                 // the provider has accepted the item, so it is rejected
)

// has returns a reason whose cause lies in the place.
func (p place) has(words, mend string, answers ...answer) Reason {
	return Reason{Words: words, Mend: mend, place: p, answers: answers}
}

const (
	mendSettings = "Correct the lane's settings and restart the relay"
	mendPayload  = "Send a corrected item with weir replace"
	mendEither   = "If the payload is right, correct the lane's settings. Otherwise send a corrected item with weir replace"
	mendMeter    = "If the meter's name is mistyped, correct it with weir replace. Only if the meter is new, create it at " +
		"Stripe (or a billable metric at Metronome), and add a price for it to the subscriptions. " +
		"A price doesn't bill usage from before it was added. So if the meter sums or counts, use weir replace to change the " +
		"timestamp of these outbox rows to now. Do the same for any rows that correct them"
	mendCounting = "To bill the values, deactivate the meter at Stripe, create one with the same event name and the formula sum, " +
		"and add a price on it to each subscription. A new price bills no earlier usage, so then use weir replace to change " +
		"the quarantined items' timestamp to now. If each event is meant to be billed as 1 instead, add " +
		"count_meters: [EVENT_NAME] to the lane's stripe settings, restart the relays, and run weir requeue"
	mendAllow    = "At the broker, give the lane's user permission to publish these messages"
	mendRoom     = "Make room at the broker: start or speed up the consumers, or raise the broker's limits"
	mendOrderKey = "Abandon the item. Then enqueue it again with another order_key and a new subject_ref, unless somebody " +
		"has done so"
	mendDoubt = "First look for the item in the destination's records. If it is there, abandon the item, because sending " +
		"it would make a duplicate. Otherwise send it with weir requeue, unless it was written off"
	mendPacked = "Abandon the new item. If your application only meant to repeat the event, make it send the event's " +
		"original time in future. If the quantity has changed, enqueue the difference as a correction with a new " +
		"subject_ref, unless somebody has done so"
	mendRejected = "Read the destination's answer with weir show. Fix the payload or the destination, and then send the item " +
		"again with weir replace"
	mendUnknown = "Read the item's last error with weir show. If it has none, ask whoever enqueued the item what the code " +
		"means. Fix the cause and run weir requeue, or give the item up with weir abandon"
	mendRepeat = "If somebody set an old row back to pending, abandon the item. If the row is a new event, send the item " +
		"with weir requeue. So that weir can tell the two apart in future, set the table subscription's key to the event's " +
		"own id, or give the table a created_at with fractions of a second"
	mendCancel = "Abandon the cancellation. Then correct the bill, unless somebody has done so. " +
		"If the meter sums, enqueue the same usage with a negative value. Otherwise correct the bill outside of weir"
	mendOutside = "First run weir abandon, so that relays don't also bill the usage on a later invoice (carry_forward). " +
		"Then bill the usage outside of weir, or enqueue it with a time that the provider accepts. " +
		"Do that only if you abandoned the item yourself, and nobody has billed the usage"
)

// maybeSentBefore is the reason of an item whose row of an outbox table has come under a known key. The item has an
// identifier of its own, so no destination would recognise a repeat.
const maybeSentBefore = "maybe_sent_before"

// repeated is the reason of an item that has the identity of a packed one.
const repeated = "repeated"

// reasons is the one table of reasons, by code. Each has its title, where its cause lies, and what mends that in a
// quarantined item, or in a lane that its broker has paused.
var reasons = map[string]Reason{
	machine.Held: elsewhere.has("Somebody has stopped the sending with weir hold",
		"When the hold is no longer needed, run weir release"),
	"restored": elsewhere.has("The outbox row was restored or copied into this database, and may have been sent before",
		mendDoubt),
	"removed": elsewhere.has("The same event was enqueued before and has been removed, so it may have been sent or "+
		"written off", mendDoubt),
	repeated:   elsewhere.has("The same event was enqueued before, and has been sent already", mendPacked),
	"unstaged": elsewhere.has("The row in weir.deliveries was missing, so the outbox row may have been sent before", mendDoubt),

	maybeSentBefore: elsewhere.has("A row of your outbox table has the same key as an earlier row, so it may have been "+
		"sent before", mendRepeat,
		answer{"abandon", "", "for an old row that was set back to pending"}, answer{"requeue", "", "for a new event"}),

	"mode_mismatch": inSettings.has("The mode (test or live) differs from that of the lane's API key",
		"Give the lane an API key of the item's mode, or change the item's mode with weir replace",
		sendAsItIs, answer{"replace", "--mode …", "if the lane's API key is right"}),
	"account_mismatch": inSettings.has("The destination account differs from the lane's account", mendSettings),
	"no_account": inSettings.has("The item names a destination account and the lane doesn't, or the other way round",
		mendSettings),
	"feature_unmapped": inSettings.has("The payload's feature isn't in the lane's mapping of features to meters",
		"Add the feature to the mapping and restart the relay"),
	"feature_buffered": inSettings.has("The lane's mapping says that another system reports this feature's usage",
		"If no other system does, correct the mapping and restart the relay"),
	"period_buffered": inSettings.has("The billing period began before weir took over this feature (its cutover)",
		"If the previous system doesn't bill this usage, correct the cutover and restart the relay"),
	"mapping_changed": inSettings.has("The lane doesn't accept this mapping_version",
		"Add the version to accepted_versions and restart the relay"),
	"dimensions_invalid": inSettings.has("The payload's dimensions aren't allowed", mendEither, asIsOrFixed...),
	"dimension_limit": elsewhere.has("The customer has too many combinations of dimensions on the meter",
		"Use weir replace to send the usage without dimensions, or to another meter. If Stripe allows you more combinations, "+
			"raise max_combinations and run weir requeue",
		answer{"replace", `--payload '{"dimensions":null}'`, "bill it without its dimensions"}, sendAsItIs),
	"max_value": elsewhere.has("The quantity exceeds the meter's max_value", "If the quantity is real, bill it with "+
		"weir requeue. Otherwise send the right one with weir replace, or give it up with weir abandon",
		answer{"requeue", "", "only if the quantity is real"},
		answer{"replace", `--payload '{"value":"…"}'`, "replace … with the right quantity"}),
	"invalid_value": inSettings.has("The meter doesn't accept the payload's value", mendEither, asIsOrFixed...),

	"no_customer": inMeter.has("The meter finds no customer in the payload", mendEither, asIsOrFixed...),
	"no_value":    inMeter.has("The meter finds no value in the payload", mendEither, asIsOrFixed...),
	"meter_unknown": inMeter.has("The provider has no such meter", mendMeter,
		answer{"replace", `--payload '{"meter":"…"}'`, "if all have the same mistyped name; replace … with the right name"},
		answer{"replace", changeTime, "for a new meter's outbox rows, once it has a price; replace … with the current time"},
		answer{"requeue", "", "or keep the timestamp; if that precedes the price, weir status asks whether to bill the usage"}),
	"meter_inactive": inMeter.has("The meter isn't active", "Create or reactivate the meter at Stripe"),
	"meter_preaggregated": inMeter.has("The Stripe meter keeps only one event per hour or day, so usage would be lost",
		"Replace the meter at Stripe with one without event_time_window"),
	"meter_formula": inMeter.has("The meter's formula would bill this usage wrongly",
		"If weir has added the item up from raw usage, replace the provider's meter or billable metric: weir doctor says "+
			"which formula it needs. If the item is a negative correction, abandon it and cancel the original event, because "+
			"negative values only work on a meter that sums"),
	"meter_counts": inMeter.has("The meter has the formula count, and would bill each event as 1, whatever its value", mendCounting,
		answer{"replace", changeTime, "once the subscriptions have a price on a meter that sums; replace … with the current time"},
		answer{"requeue", "", "or, once the meter is in count_meters"}),
	"meter_keys": inMeter.has("The meter expects the customer or the value under other payload keys",
		"Put the meter's payload keys into the lane's settings and restart the relay"),
	"customer_not_found": inCustomer.has("Stripe has no such customer", "Check that the lane's API key is for the right "+
		"Stripe account, or correct the customer with weir replace (the payload key is customer), for one customer's "+
		"items at a time. If the customer was deleted, relays abandon the items by themselves, and the usage is never billed",
		asIsOrFixed...),
	"original_not_found": elsewhere.has("Stripe doesn't have the event that is to be cancelled",
		"Wait until Stripe has processed that event, and then run weir requeue"),

	"payload_invalid":           inItem.has("The payload can't be read", mendPayload, newPayload),
	"no_meter":                  inItem.has("The payload names no meter", mendPayload, newPayload),
	"no_timestamp":              inItem.has("The payload has no timestamp", mendPayload, newTime),
	"timestamp_invalid":         inItem.has("The payload's timestamp can't be read", mendPayload, newTime),
	timeRefused:                 inItem.has("The usage is too old for the provider", mendOutside),
	"timestamp_too_far_in_past": inItem.has("The usage is older than the 35 days that Stripe accepts", mendOutside),
	"adjustment_window":         inItem.has("The original event is too old to be cancelled", mendCancel),
	"cancel_unsupported":        inItem.has("The provider can't cancel an event", mendCancel),
	"original_unchecked": inItem.has("weir can't tell whether the event that is being corrected was billed",
		"Check whether the original event was billed. If so, set original_state to billed with weir replace",
		answer{"replace", `--payload '{"original_state":"billed"}'`, "if the original event was billed"}),
	"attribution_unresolved": inItem.has("Your application has marked the usage as having no known customer",
		"Abandon the item, and have your application enqueue a new one once it knows the customer"),
	"original_ineligible": inItem.has("The event that is being corrected wasn't billed", "Abandon the correction. "+
		"If the original event gets billed later, have your application enqueue a new correction"),
	"missing_at_provider": dropped.has("The provider accepted the usage, but then didn't count it, so it is now marked as rejected",
		"Send the usage again as new items with weir replace, unless somebody has billed it in another way"),

	"kind_not_listed": inSettings.has("The lane doesn't allow this subject_kind",
		"Add the subject_kind to the lane's kinds and restart the relay"),
	"order_key_too_long":         inItem.has("The order_key is too long for a routing key", mendOrderKey),
	"order_key_reserved":         inItem.has("The order_key is a routing key that RabbitMQ reserves", mendOrderKey),
	"unknown_topic_or_partition": inBroker.has("The Kafka topic doesn't exist", "Create the topic"),
	"topic_authorization_failed": inBroker.has("weir isn't allowed to write to the topic", mendAllow),
	"no_subject":                 inBroker.has("The NATS stream doesn't include the subject", "Add the subject to the stream"),
	"subject_forbidden":          inBroker.has("weir isn't allowed to publish to the subject", mendAllow),
	"no_exchange":                inBroker.has("RabbitMQ lacks the lane's exchange", "Declare the exchange"),
	"no_route":                   inBroker.has("No queue is bound for the routing key", "Bind a queue for the routing key"),
	"key_forbidden":              inBroker.has("weir isn't allowed to publish with the routing key", mendAllow),
	"no_queue":                   inBroker.has("The SQS queue doesn't exist", "Create the queue"),
	"queue_forbidden":            inBroker.has("weir isn't allowed to send to the queue", "Allow sqs:SendMessage on the queue"),
	"kms_refused": inBroker.has("weir can't use the queue's KMS key",
		"Enable the key, and allow kms:GenerateDataKey and kms:Decrypt"),
	"full": inBroker.has("The stream or its server is full", mendRoom),
	"nack": inBroker.has("A RabbitMQ queue refused the message, though other queues may have taken it",
		"If a queue is full, start or speed up its consumers, or raise its limits"),
	"blocked": inBroker.has("RabbitMQ is out of memory or disk", mendRoom),
	"too_large": elsewhere.has("The message is larger than the destination accepts",
		"Raise the limit of the lane or the destination, or send a smaller item with weir replace", asIsOrFixed...),

	"redirected": inBroker.has("The receiver answers with a redirect", "If the new address is your receiver's, put "+
		"it into the lane's url and restart the relay"),
	"http_410": inBroker.has("The receiver says that its address is gone", "Correct the lane's url and restart the relay"),
	"http_407": inBroker.has("The proxy asks for a login", "Put the proxy's user and password into HTTPS_PROXY or HTTP_PROXY, and restart the relay"),
	"address_not_allowed": inBroker.has("The receiver's address isn't public", "If that address is really your receiver's, "+
		"add its network to the lane's networks and restart the relay"),

	"envelopes_off": inSettings.has("The payload is an envelope (it has weir_body or weir_body_base64), which the lane "+
		"doesn't allow", "Set envelopes: true for the lane and restart the relay"),
	"envelope_invalid": inItem.has("The payload's envelope (weir_body, weir_headers) can't be read", mendPayload, newPayload),
	"header_invalid":   inItem.has("A header in weir_headers is invalid", mendPayload, newHeaders),
	"header_reserved": inItem.has("A header in weir_headers is reserved by weir, the destination or the lane", mendPayload,
		newHeaders),
	"headers_too_large": elsewhere.has("The headers exceed the destination's limit",
		"Use weir replace to send fewer or shorter headers, or make room for them and run weir requeue", asIsOrFixed...),
	"body_unsupported": inItem.has("The destination doesn't support the message's body", mendPayload, newPayload),
	"message_invalid": elsewhere.has("SQS refuses the message", "If the message is too large, raise the queue's "+
		"MaximumMessageSize. Otherwise send a corrected item with weir replace", asIsOrFixed...),

	reconcile.UnknownCustomer: dropped.has("Stripe accepted the usage, but then found no such customer", mendCustomer),
	machine.CodeUnverified: {Words: "Another copy of the database or another job may have billed this usage, and the " +
		"provider's sums don't settle that"},
	machine.CodeAlreadyCounted: {Words: "The provider's sum seems to include this usage already, so another copy of the " +
		"database or another job may have sent it"},
	"attempts_exhausted": {Words: "All attempts are used up, and none got a clear answer from the destination"},
	"horizon_reached":    {Words: "The destination gave no clear answer before its deduplication window ended"},
}

// Codes returns the codes of the reasons that weir has words for.
func Codes() []string { return slices.Sorted(maps.Keys(reasons)) }

// ReasonFor explains why items wait in a state. It also explains codes that a producer or a provider has made up.
func ReasonFor(state machine.State, code string) Reason {
	r := reasons[code]
	r.Code = code
	r.Act = Abandon.Name
	switch {
	case state == machine.Uncertain:
		r.Words = cmp.Or(r.Words, "The provider may or may not have received the usage")
		r.advise(Recover, "Run weir recover, which checks the provider's sums to find out whether the usage has arrived, "+
			"and offers to send it again if it hasn't")
	case state == machine.Rejected && r.place == dropped:
		r.Act = Resend.Name
	case state == machine.Rejected && r.Mend != mendOutside:
		r.Words = cmp.Or(r.Words, "The destination refused the request")
		r.advise(Resend, mendRejected)
	case code == machine.Held:
		r.Act = Release.Name
	case r.place != inItem && code != maybeSentBefore && code != repeated:
		r.Words = cmp.Or(r.Words, "Sending is blocked until you fix the reported problem")
		r.Mend = cmp.Or(r.Mend, mendUnknown)
		r.Act = Requeue.Name
	}
	return r
}

// advise replaces what the table says about a reason's cure.
func (r *Reason) advise(act *Action, mend string, answers ...answer) {
	r.Act = act.Name
	r.Mend = mend
	r.answers = answers
}

// ReasonOf is ReasonFor with what only the item itself shows.
func ReasonOf(r *machine.Record) Reason {
	var dates datedAhead
	dates.add(r)
	return dates.refine(ReasonFor(r.State, r.Code()))
}

// ForFate returns the reason in words that fit the items' lanes: messages have neither a provider nor sums.
func (r Reason) ForFate(fate Fate) Reason {
	if fate == Delivered && r.Act == Recover.Name {
		r.Words = cmp.Or(reasons[r.Code].Words, "The message may or may not have arrived")
		r.advise(Recover,
			"If the consumer doesn't have the message, or ignores duplicates, send it again with weir recover --as pending",
			answer{act: "recover", flags: "--as pending"})
	}
	return r
}

// Offered returns the actions that can work on an item, the advised one first.
func Offered(r *machine.Record) []*Action {
	switch {
	case r.AbandonedAt != nil:
		return nil
	case r.State == machine.Pending && r.LastError != nil:
		return []*Action{Retry, Hold, Abandon}
	case r.State == machine.Pending:
		return []*Action{Hold, Abandon}
	case r.State == machine.Uncertain:
		return []*Action{Recover}
	case r.State != machine.Quarantined && r.State != machine.Rejected:
		return nil
	}
	switch act := ReasonOf(r).Act; {
	case act == Release.Name:
		return []*Action{Release, Abandon}
	case act == Resend.Name:
		return []*Action{Resend, Abandon}
	case r.Code() == maybeSentBefore:
		return []*Action{Abandon, Requeue}
	case act == Requeue.Name && flaw(r) == nil:
		return []*Action{Requeue, Abandon}
	}
	return []*Action{Abandon}
}

const payloadFields = "(payload|account|meter|feature|customer|value|timestamp|dimensions|cancel|original)"

// payloadCodes matches the codes that name a field of a payload. Only lanes that bill give them: the others take any payload.
var payloadCodes = regexp.MustCompile("^(no_" + payloadFields + "|" + payloadFields + "_invalid|invalid_value)$")

// flaw returns what is wrong with the payload of an item that is quarantined because of it, or nil.
func flaw(r *machine.Record) *payload.Problem {
	if r.Payload != nil && payloadCodes.MatchString(r.Code()) {
		return payload.Check(r.SubjectKind, r.Payload)
	}
	return nil
}
