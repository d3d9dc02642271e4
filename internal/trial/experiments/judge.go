package experiments

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/base/payload"
)

// finding is what an observation shows about an assumption.
type finding struct {
	verdict Verdict
	detail  string
	effect  string // "" for the assumption's own
	pending bool   // waiting may decide it
	bySums  bool   // it rests on the sums, and not only on a reply
	excused bool   // it isn't checked only since a permission is missing, or since there is nothing to check
	restsOn string // the assumption because of which it isn't checked, or ""
}

func holds() finding { return finding{verdict: Holds} }

func differs(format string, args ...any) finding {
	return finding{verdict: Differs, detail: fmt.Sprintf(format, args...)}
}

func notChecked(format string, args ...any) finding {
	return finding{verdict: NotChecked, detail: fmt.Sprintf(format, args...)}
}

// waitLonger ends the detail of a finding for which the time was too short.
const waitLonger = " A longer --wait may decide it."

func notYet(format string, args ...any) finding {
	f := notChecked(format+waitLonger, args...)
	f.pending = true
	return f
}

func notReached() finding { return notChecked("The test ended before this step.") }

func restsOn(name string) finding {
	f := notChecked("It can only be checked if the assumption %q holds.", name)
	f.restsOn = name
	return f
}

// excused returns a finding that isn't checked, and doesn't fail the run.
func excused(format string, args ...any) finding {
	f := notChecked(format, args...)
	f.excused = true
	return f
}

// judge returns a result for each assumption.
func judge(o *observation) []Result {
	results := make([]Result, len(assumptions))
	byName := map[string]Result{}
	for i, a := range assumptions {
		f := a.judge(o)
		if needed, ok := byName[a.needs]; ok && needed.Verdict != Holds && f.bySums {
			f = restsOn(needed.Name)
		}
		results[i] = Result{Name: a.name, Assumption: a.claim, Verdict: f.verdict, Detail: f.detail, pending: f.pending}
		results[i].Avoided = a.relied.avoidedBy(o.streamOnly)
		results[i].excused = f.excused || a.harmless || results[i].Avoided || byName[f.restsOn].excused
		if f.verdict == Differs {
			results[i].Effect = cmp.Or(f.effect, a.effect)
		}
		byName[a.name] = results[i]
	}
	return results
}

// allAccepted holds if Stripe has accepted all the calls.
func allAccepted(calls ...delivery) finding {
	for _, d := range calls {
		if f, none := unanswered(d); none {
			return f
		}
		if !d.accepted() {
			return unexpected(d)
		}
	}
	return holds()
}

// unanswered reports whether a call has no reply that is about its item, and why.
func unanswered(d delivery) (f finding, none bool) {
	switch {
	case d.Kind == 0:
		return notReached(), true
	case d.Kind == exporter.Retry && d.keyRefused():
		return refusedKey(d), true
	case d.failedInPassing() && d.status == http.StatusOK && d.Health == exporter.Unreachable:
		f = differs("weir can't read Stripe's reply: %s", d.Detail)
		f.effect = "weir would repeat such a request until its item becomes uncertain, although Stripe may have taken it."
		return f, true
	case d.failedInPassing():
		return notChecked("The request failed %d times: %s", attempts, d.Detail), true
	}
	return finding{}, false
}

// refusedKey explains a call whose key Stripe has refused. Without the permission to send, a run proves nothing.
func refusedKey(d delivery) finding {
	switch {
	case d.status != http.StatusForbidden:
		return notChecked("Stripe refused the API key: check that it is still valid. %s", d.Detail)
	case d.item.SubjectKind == payload.Adjustment:
		return excused("The key needs the permission to write meter event adjustments. %s", d.Detail)
	}
	return notChecked("The key needs the permission to write meter events. %s", d.Detail)
}

// unexpected describes a reply that differs from the assumed one.
func unexpected(d delivery) finding {
	if d.accepted() {
		return differs("Stripe accepted the event.")
	}
	return differs("weir's outcome is %s (%s), after %s", d.Kind, d.Code, d.Detail)
}

// refusedAs holds if Stripe has refused a call, and the classifier has recognised why.
func refusedAs(d delivery, kind exporter.Kind, code string) finding {
	if f, none := unanswered(d); none {
		return f
	}
	if d.Kind == kind && d.Code == code {
		return holds()
	}
	f := unexpected(d)
	if d.accepted() {
		f.effect = "Stripe may drop such usage later, while its item looks delivered. " +
			"It would stay unbilled until an error report or the comparison with Stripe's sums shows it."
	}
	return f
}

// sum holds if Stripe has accepted the calls, and their hour has the wanted sum. most is the highest sum that Stripe
// can show while it is still adding up.
func (o *observation) sum(hour hoursAgo, want, most string, calls ...delivery) finding {
	return o.counted(o.sums[hour], want, most, calls...)
}

// counted is sum, for any amount that was read from the sums.
func (o *observation) counted(got decimal.Decimal, want, most string, calls ...delivery) finding {
	if f := allAccepted(calls...); f.verdict != Holds {
		return f
	}
	f := o.compare(got, want, most)
	f.bySums = true
	return f
}

func (o *observation) compare(got decimal.Decimal, want, most string) finding {
	right := got.Equal(decimal.RequireFromString(want))
	waited := o.sinceLastCounted(o.sumsRead)
	switch {
	case got.GreaterThan(decimal.RequireFromString(most)):
		return differs("Stripe's sum is %s instead of %s.", got, want)
	case right && waited > o.lastTook:
		return holds()
	case !right && waited >= o.patience:
		return differs("Stripe's sum is %s instead of %s, although it counted a later event %s ago.", got, want, seconds(waited))
	case o.last.Kind == 0:
		return notChecked("The test ended before Stripe's sums were complete.")
	case !o.last.accepted():
		return notChecked("Stripe didn't accept the test's last event, which shows when its sums are complete: %s", o.last.Detail)
	case o.sumsFailure.err != nil:
		f := notChecked("The sums couldn't be read: %v", o.sumsFailure.err)
		f.pending = !o.sumsFailure.denied()
		return f
	}
	return notYet("Stripe is still adding up: its sum is %s so far, and should end at %s.", got, want)
}

// refusedOrReported holds if weir learns which item Stripe doesn't bill for its unknown customer.
func (o *observation) refusedOrReported(d delivery) finding {
	if !d.accepted() {
		f := refusedAs(d, exporter.Quarantined, "customer_not_found")
		f.effect = cmp.Or(f.effect, "Such usage stays unbilled either way, but weir would not name the customer as the cause.")
		return f
	}
	var reported int64
	for _, report := range o.reports {
		for _, group := range report.Errors {
			if slices.Contains(group.Identities, d.item.Identity) {
				return holds()
			}
			if strings.Contains(group.Code, "customer") {
				reported += group.Count
			}
		}
	}
	waited := o.sinceLastCounted(o.reportsRead)
	switch failure := o.reportsFailure; {
	case reported >= o.acceptedStrangers():
		return differs("Stripe reported the failure, but named neither the event's identifier nor a request that leads to it.")
	case failure.lacksPermission() && o.reportsRead.IsZero():
		return excused("The key needs the permission to read events. %s %v", needsSandbox, failure.err)
	case failure.lasting() && failure.status == http.StatusOK:
		return differs("weir can't read the error reports: %v", failure.err)
	case failure.lasting():
		return notChecked("Stripe refused to list error reports. %s %v", needsSandbox, failure.err)
	case waited >= o.patience:
		return differs("No report names the event, although Stripe counted a later event %s ago. %s", seconds(waited), needsSandbox)
	case failure.err != nil:
		return notYet("The error reports couldn't be read: %v.", failure.err)
	}
	return notYet("Stripe accepted the event, and has made no report yet.")
}

// needsSandbox is advice for failures of API v2, which Stripe documents for sandboxes and not for an account's test
// mode: https://docs.stripe.com/api-v2-overview
const needsSandbox = "This may only work with the secret key of a Stripe sandbox."

// acceptedStrangers returns how many events of unknown customers Stripe has accepted.
func (o *observation) acceptedStrangers() (n int64) {
	for _, d := range []delivery{o.noCustomer, o.mixedBatch} {
		if d.accepted() {
			n++
		}
	}
	return n
}

func judgeMeter(o *observation) finding {
	if p := o.meter.Problem(o.meter.Event, payload.MeterConfig{}.WithDefaults()); p != nil {
		return differs("weir reads Stripe's reply as: %s", p.Detail)
	}
	if o.meter.Formula != "sum" {
		return differs("Its formula is %q instead of sum.", o.meter.Formula)
	}
	if o.meter.CustomerKey == "" || o.meter.ValueKey == "" {
		return notChecked("Stripe's reply doesn't name the meter's payload keys.")
	}
	return holds()
}

func judgeEvent(o *observation) finding {
	if f := allAccepted(o.first); f.verdict != Holds {
		return f
	}
	switch failure := o.sumsFailure; {
	case o.firstSum.GreaterThan(decimal.NewFromInt(o.firstSent)), !o.firstSum.IsInteger():
		return differs("Stripe's sum is %s instead of %d.", o.firstSum, o.firstSent)
	case o.firstSum.IsPositive():
		return holds()
	case failure.denied():
		return notChecked("Stripe accepted it, but the key needs the permission to read meter events. %v", failure.err)
	case failure.lasting():
		f := differs("Stripe accepted it, but weir can't read the sums: %v", failure.err)
		f.effect = "weir could confirm no item, so lost or doubled usage would go unnoticed."
		return f
	case failure.err != nil:
		return notChecked("Stripe accepted it, but the sums couldn't be read: %v", failure.err)
	}
	return notChecked("Stripe accepted it, and is still adding up." + waitLonger)
}

func judgeRepeatReply(o *observation) finding {
	if !o.original.accepted() {
		return notSent(o.original)
	}
	if f := allAccepted(o.replay, o.repeat); f.verdict != Holds {
		return f
	}
	if o.repeat.Code == exporter.Duplicate {
		return holds()
	}
	f := differs("Stripe accepted the repeat like a new event.")
	f.effect = `The bill is right if the assumption "repeat" holds. ` +
		"But weir couldn't notice that another copy of the database sends the same items."
	return f
}

// notSent explains why a step was left out: Stripe hasn't accepted the call before it.
func notSent(before delivery) finding {
	if f, none := unanswered(before); none && f.verdict == NotChecked {
		return f
	}
	return notChecked("The call before it wasn't accepted: %s", before.Detail)
}

// judgeRepeat asks that Stripe has taken the repeat or refused its identifier, whatever the classifier has made of the
// reply. After an unanswered replay, the repeat has the same Idempotency-Key, and Stripe doesn't look at it.
func judgeRepeat(o *observation) finding {
	bySum := o.sum(repeatHour, "6", "6", o.original)
	if !o.original.accepted() || bySum.verdict == Differs {
		return bySum
	}
	for _, d := range []delivery{o.replay, o.repeat} {
		if f, none := unanswered(d); none {
			return f
		}
	}
	if !o.repeat.accepted() && !strings.Contains(o.repeat.Detail, o.repeat.item.Identifier()) {
		return notChecked("Stripe refused the repeat, but perhaps for another reason: %s", o.repeat.Detail)
	}
	return bySum
}

func judgeCancellation(o *observation) finding {
	return o.cancelled(cancelHour, o.mistakeCounted, o.cancellation, o.kept, o.mistaken)
}

// cancelled holds if a cancellation has taken 1 out of the 11 that were sent for an hour. counted reports whether the
// sums had all of that before.
func (o *observation) cancelled(hour hoursAgo, counted bool, cancellation delivery, sent ...delivery) finding {
	_, none := unanswered(cancellation)
	if !none && !cancellation.accepted() && !counted {
		return notChecked("Stripe refused it, but may not have processed the event yet: %s", cancellation.Detail)
	}
	f := o.sum(hour, "10", "11", append(sent, cancellation)...)
	if f.verdict == Holds && !counted {
		f.verdict = NotChecked
		f.detail = "The sums didn't have the event before it was cancelled." + waitLonger
	}
	return f
}

func judgeRepeatedCancellation(o *observation) finding {
	if !o.cancellation.accepted() {
		return notSent(o.cancellation)
	}
	return allAccepted(o.cancelsAgain)
}

// judgeNearFuture finds its event in the present sum, which also has the first events and the last one.
func judgeNearFuture(o *observation) finding {
	withoutLast := o.presentSum().IntPart() % lastValue
	got := withoutLast - withoutLast%soonValue
	want := strconv.Itoa(soonValue)
	return o.counted(decimal.NewFromInt(got), want, want, o.soon)
}

func judgeBatch(o *observation) finding {
	d := o.batch
	if d.Health != exporter.Unauthorized {
		return o.sum(batchHour, "100", "100", d)
	}
	if d.status == http.StatusForbidden {
		return excused("The key may not use the stream. %s %s", needsSandbox, d.Detail)
	}
	if d.status != http.StatusBadRequest {
		return notChecked("Stripe refused the stream. %s %s", needsSandbox, d.Detail)
	}
	f := differs("Stripe refuses the stream with this key: %s", d.Detail)
	f.effect = "No bill would be wrong, but a lane with stream: true can't send with this key. " +
		"So you can't try the stream before live mode, where weir uses it unless you set stream: false. " + needsSandbox
	return f
}

func judgeStreamRepeat(o *observation) finding {
	if !o.batch.accepted() {
		return restsOn(batchCounted)
	}
	return o.sum(streamRepeatHour, "111", "111", o.streamed, o.streamedAgain)
}

// judgeMixedBatch allows Stripe to refuse the batch for its bad event: the exporter then sends the halves.
func judgeMixedBatch(o *observation) finding {
	if !o.batch.accepted() {
		return restsOn(batchCounted)
	}
	if f, none := unanswered(o.mixedBatch); none {
		return f
	}
	return o.sum(mixedBatchHour, "8", "8")
}

// judgeBatchReport expects no report from a stream that counts nothing.
func judgeBatchReport(o *observation) finding {
	if o.streamFails() {
		return restsOn(batchCounted)
	}
	f := o.refusedOrReported(o.mixedBatch)
	if f.verdict == Holds && !o.mixedBatch.accepted() {
		return excused("Stripe refused the bad event at once, so there was nothing to report.")
	}
	return f
}

func judgeStreamOutageCheck(o *observation) finding {
	if !o.batch.accepted() {
		return restsOn(batchCounted)
	}
	return probePassed(o.streamProbe, o.mixedBatch)
}

// probePassed holds if a lane would resume after the check. A refused check only differs if Stripe has answered the
// next call: otherwise it was right.
func probePassed(p probe, next delivery) finding {
	switch {
	case !p.made:
		return notReached()
	case isPassing(p.status) && p.err == nil:
		return notChecked("Stripe was busy %d times: HTTP %d", attempts, p.status)
	case isPassing(p.status):
		return notChecked("The request failed %d times: %v", attempts, p.err)
	case p.err == nil:
		return holds()
	}
	if _, none := unanswered(next); none {
		return notChecked("The request failed, but Stripe may have been down, since no later event shows that it worked: %v", p.err)
	}
	return differs("Stripe takes events, but the check fails: %v", p.err)
}
