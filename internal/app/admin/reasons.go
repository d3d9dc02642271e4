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
	sendAsItIs  = answer{"requeue", "", "only after you have fixed the cause"}
	newPayload  = answer{"replace", "--payload '…'", "write the keys to change for …"}
	newTime     = answer{"replace", changeTime, "write the right time for …"}
	newHeaders  = answer{"replace", `--payload '{"weir_headers":{}}'`, "write all its headers between the inner braces"}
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
	mendMeter    = "If the name is mistyped, correct it with weir replace. Only if the meter is new, create it at Stripe, or a " +
		"billable metric at Metronome, and give the subscriptions a price for it: usage without a price isn't billed. " +
		"Nor is usage from before the price, so then give outbox rows of a sum or count the present time with weir replace, " +
		"and their corrections too"
	mendCounting = "To bill the values, deactivate the meter at Stripe, create one with the same event name and the formula sum, " +
		"and add a price on it to each subscription. A new price bills no earlier usage, so then give what is quarantined the " +
		"present time with weir replace. If each event is meant to be billed as 1 instead, add count_meters: [EVENT_NAME] to " +
		"the lane's stripe settings, restart the relays, and requeue"
	mendAllow    = "Allow the lane's user to send there"
	mendRoom     = "Make room: start or speed up its consumers, or raise its limits"
	mendOrderKey = "Abandon it. Enqueue it again with another order_key and a new subject_ref, unless somebody has done so"
	mendDoubt    = "Look in the provider's records first: if it has the item, abandon it"
	mendPacked   = "Abandon it. If the producer only meant to repeat itself, let it send the event's own time. Send a difference as a correction, with a subject_ref of its own, only if nobody has corrected it yet"
	mendRejected = "Change the payload or the destination as the item's last error asks, and send it again with weir replace"
	mendUnknown  = "Ask whoever runs its producer or destination what the code means. Then send it with weir requeue, or give it up with weir abandon"
	mendRepeat   = "If the row was set back to pending, abandon the item. If it is a new event, send it with weir requeue. " +
		"To let weir recognise an unchanged row, set the subscription's key to the event's own id, or give the table a " +
		"created_at with fractions of a second"
	mendCancel = "Abandon it. Then, unless somebody has corrected the bill, either enqueue the same usage with a negative value, " +
		"if its meter sums, or correct the bill outside of weir"
	mendOutside = "Abandon it first: until then, relays may bill it by carry_forward. Then bill it outside of weir, or " +
		"enqueue it with a time that the provider accepts, but only if you have abandoned it yourself and nobody has billed it"
)

// maybeSentBefore is the reason of an item whose row of an outbox table has come under a known key. The item has an
// identifier of its own, so no destination would recognise a repeat.
const maybeSentBefore = "maybe_sent_before"

// repeated is the reason of an item that has the identity of a packed one.
const repeated = "repeated"

// reasons is the one table of reasons, by code. Each has its title, where its cause lies, and what mends that in a
// quarantined item, or in a lane that its broker has paused.
var reasons = map[string]Reason{
	machine.Held: elsewhere.has("Somebody has held it back with weir hold", "Release it when it may be sent"),
	"restored":   elsewhere.has("It was restored, and may have been sent before", mendDoubt),
	"removed":    elsewhere.has("An item with its identity was removed, and may have been sent or written off", mendDoubt),
	repeated:     elsewhere.has("An earlier item has its identity, and was sent", mendPacked),
	"unstaged":   elsewhere.has("It had no delivery row, and may have been sent before", mendDoubt),

	maybeSentBefore: elsewhere.has("Its row has the key of an earlier row of the outbox table, and may be that row", mendRepeat,
		answer{"abandon", "", "for a row that was set back"}, answer{"requeue", "", "for a new event"}),

	"mode_mismatch": inSettings.has("It is for the other mode than the lane's key", "Configure a key of its mode, or change its mode with weir replace",
		sendAsItIs, answer{"replace", "--mode …", "if the key is right"}),
	"account_mismatch":   inSettings.has("It is for another account than the lane's", mendSettings),
	"no_account":         inSettings.has("Only one of item and lane names an account", mendSettings),
	"feature_unmapped":   inSettings.has("The lane's mapping lacks its feature", "Add the feature to the mapping and restart the relay"),
	"feature_buffered":   inSettings.has("The mapping says that somebody else reports its feature", "If nobody does, correct the mapping and restart the relay"),
	"period_buffered":    inSettings.has("Its period began before the feature's cutover", "If the former reporter doesn't bill it, correct the cutover and restart the relay"),
	"mapping_changed":    inSettings.has("The lane doesn't accept its mapping version", "Add the version to accepted_versions and restart the relay"),
	"dimensions_invalid": inSettings.has("Its dimensions aren't allowed", mendEither, asIsOrFixed...),
	"dimension_limit": elsewhere.has("Its customer has too many combinations of dimensions on the meter", "Send it without dimensions, or to another meter, with weir replace. If Stripe allows you more, raise max_combinations and requeue it",
		answer{"replace", `--payload '{"dimensions":null}'`, "bill it without its dimensions"}, sendAsItIs),
	"max_value": elsewhere.has("Its value exceeds the meter's max_value", "If the quantity is real, bill it with weir requeue. Otherwise send the right one with weir replace, or give it up with weir abandon",
		answer{"requeue", "", "only if the quantity is real"}, answer{"replace", `--payload '{"value":"…"}'`, "write the right quantity for …"}),
	"invalid_value": inSettings.has("Its value isn't one that the meter takes", mendEither, asIsOrFixed...),

	"no_customer": inMeter.has("The meter finds no customer in it", mendEither, asIsOrFixed...),
	"no_value":    inMeter.has("The meter finds no value in it", mendEither, asIsOrFixed...),
	"meter_unknown": inMeter.has("The provider has no such meter", mendMeter,
		answer{"replace", `--payload '{"meter":"…"}'`, "for a mistyped name, if all have the same; write the right one for …"},
		answer{"replace", changeTime, "for a new meter's outbox rows, once it has a price; write the present time for …"},
		answer{"requeue", "", "or send it with its own time: if the price is newer, weir status then asks who pays"}),
	"meter_inactive":      inMeter.has("Its meter isn't active", "Create or reactivate the meter at Stripe"),
	"meter_preaggregated": inMeter.has("Its meter counts only one event in a window", "Replace the meter at Stripe with one without event_time_window"),
	"meter_formula":       inMeter.has("Its meter's formula would bill it wrongly", "For a window, replace the provider's meter or billable metric: weir doctor says with which. A negative value only corrects a meter that sums: abandon it, and cancel the original"),
	"meter_counts": inMeter.has("Its meter has the formula count, and would bill it as 1, whatever its value", mendCounting,
		answer{"replace", changeTime, "once the subscriptions have a price on a meter that sums; write the present time for …"},
		answer{"requeue", "", "or, once the meter is in count_meters"}),
	"meter_keys":         inMeter.has("Its meter reads other payload keys", "Configure the meter's keys in the lane and restart the relay"),
	"customer_not_found": inCustomer.has("Stripe has no such customer", "Check the account of the lane's key, or name another customer with weir replace. Relays abandon a deleted customer's items", asIsOrFixed...),
	"original_not_found": elsewhere.has("Stripe doesn't have the event that it cancels", "Wait until Stripe has processed the event"),

	"payload_invalid":           inItem.has("Its payload can't be read", mendPayload, newPayload),
	"no_meter":                  inItem.has("It names no meter", mendPayload, newPayload),
	"no_timestamp":              inItem.has("It has no time", mendPayload, newTime),
	"timestamp_invalid":         inItem.has("Its time can't be read", mendPayload, newTime),
	timeRefused:                 inItem.has("It is too old for the provider", mendOutside),
	"timestamp_too_far_in_past": inItem.has("It is older than 35 days", mendOutside),
	"adjustment_window":         inItem.has("The event that it cancels is too old", mendCancel),
	"cancel_unsupported":        inItem.has("The provider can't cancel an event", mendCancel),
	"original_unchecked": inItem.has("weir doesn't know the item that it corrects", "Look whether that item was billed",
		answer{"replace", `--payload '{"original_state":"billed"}'`, "if it was billed"}),
	"attribution_unresolved": inItem.has("Its producer doesn't know whose usage it is", "Abandon it, and have the producer enqueue another item when it can be billed"),
	"original_ineligible":    inItem.has("The item that it corrects wasn't billed", "Abandon it, and have the producer enqueue another item when it can be billed"),
	"missing_at_provider":    dropped.has("The provider accepted it, and then dropped it", "Send it again with weir replace, unless somebody has billed it in another way"),

	"kind_not_listed":            inSettings.has("The lane doesn't allow its kind", "Add it to the lane's kinds and restart the relay"),
	"order_key_too_long":         inItem.has("Its order_key is too long for a routing key", mendOrderKey),
	"order_key_reserved":         inItem.has("Its order_key is a routing key that RabbitMQ keeps for itself", mendOrderKey),
	"unknown_topic_or_partition": inBroker.has("Kafka lacks its topic", "Create the topic"),
	"topic_authorization_failed": inBroker.has("weir may not write to its topic", mendAllow),
	"no_subject":                 inBroker.has("The stream doesn't take its subject", "Add the subject to the stream"),
	"subject_forbidden":          inBroker.has("weir may not publish to its subject", mendAllow),
	"no_exchange":                inBroker.has("RabbitMQ lacks the lane's exchange", "Declare the exchange"),
	"no_route":                   inBroker.has("No queue is bound for its routing key", "Bind a queue for the routing key"),
	"key_forbidden":              inBroker.has("weir may not publish with its routing key", mendAllow),
	"no_queue":                   inBroker.has("SQS lacks its queue", "Create the queue"),
	"queue_forbidden":            inBroker.has("weir may not send to its queue", "Allow sqs:SendMessage on the queue"),
	"kms_refused":                inBroker.has("weir can't use the KMS key of its queue", "Enable the key, and allow kms:GenerateDataKey and kms:Decrypt"),
	"full":                       inBroker.has("The stream or its server is full", mendRoom),
	"nack":                       inBroker.has("A queue didn't take it, and others may have", "If a queue is full, start or speed up its consumers, or raise its limits"),
	"blocked":                    inBroker.has("RabbitMQ is out of memory or disk", mendRoom),
	"too_large":                  elsewhere.has("It is larger than its destination takes", "Raise the limit of the lane or the destination, or send a smaller item with weir replace", asIsOrFixed...),

	"redirected":          inBroker.has("The receiver redirects it", "If the new address is your receiver's, put it into the lane's url and restart the relay"),
	"http_410":            inBroker.has("The receiver says that its address is gone", "Correct the lane's url and restart the relay"),
	"http_407":            inBroker.has("The proxy asks for a login", "Put the proxy's user and password into HTTPS_PROXY or HTTP_PROXY, and restart the relay"),
	"address_not_allowed": inBroker.has("The receiver's address isn't public", "If the receiver is there, add its network to the lane's networks and restart the relay"),

	"envelopes_off":     inSettings.has("Its payload is an envelope, and the lane takes none", "Set envelopes: true for the lane and restart the relay"),
	"envelope_invalid":  inItem.has("Its envelope can't be read", mendPayload, newPayload),
	"header_invalid":    inItem.has("One of its headers can't be sent as it is", mendPayload, newHeaders),
	"header_reserved":   inItem.has("One of its headers is weir's, the destination's or the lane's own", mendPayload, newHeaders),
	"headers_too_large": elsewhere.has("Its headers exceed the destination's limit", "Send it with fewer or shorter headers with weir replace, or make room for them", asIsOrFixed...),
	"body_unsupported":  inItem.has("Its destination can't carry its body", mendPayload, newPayload),
	"message_invalid":   elsewhere.has("SQS refuses it", "If it is too large, raise the queue's MaximumMessageSize. Otherwise send a corrected item with weir replace", asIsOrFixed...),

	reconcile.UnknownCustomer:  dropped.has("Stripe accepted it, and then found no such customer", mendCustomer),
	machine.CodeUnverified:     {Words: "Another copy of the database or another job may have billed it, and the provider's sums can't tell"},
	machine.CodeAlreadyCounted: {Words: "This database never got it through, but the provider's sum seems to contain it: another copy or job may have sent it"},
	"attempts_exhausted":       {Words: "No attempt got a clear answer"},
	"horizon_reached":          {Words: "No clear answer came while it was safe to send it again"},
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
		r.Words = cmp.Or(r.Words, "The provider may or may not have received it")
		r.advise(Recover, "Run weir recover, which decides by the provider's sums, or by what you find in its records")
	case state == machine.Rejected && r.place == dropped:
		r.Act = Resend.Name
	case state == machine.Rejected && r.Mend != mendOutside:
		r.Words = cmp.Or(r.Words, "Its destination refused it")
		r.advise(Resend, mendRejected)
	case code == machine.Held:
		r.Act = Release.Name
	case r.place != inItem && code != maybeSentBefore && code != repeated:
		r.Words, r.Mend, r.Act = cmp.Or(r.Words, "It isn't sent until you requeue it"), cmp.Or(r.Mend, mendUnknown), Requeue.Name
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
		r.Words = cmp.Or(reasons[r.Code].Words, "It may or may not have arrived")
		r.advise(Recover, "If the consumer lacks it, or ignores repeats, send it again with weir recover --as pending",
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
