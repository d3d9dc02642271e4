package payers

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/internal/delivery/sums/freeusage"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
	"github.com/weir-relay/weir/machine"
)

// This file words the usage that no invoice will bill, and that nobody has called free or owed. Each customer's meter
// is a problem until the amounts are added up. JoinQuestions then makes one of them all.

// Unpriced returns a question for the raw usage that isn't sent for lack of a subscription or a price.
func Unpriced(ctx context.Context, db machine.DB, lane string) (all []problem.Case, _ error) {
	found, err := ledger.Part{DB: db, Lane: lane}.Unpriced(ctx)
	for _, u := range found {
		of := problem.Subject{Lane: lane, Meter: u.Meter, Tenant: u.Tenant, Customer: u.Customer}
		all = append(all, Question(of, u.Amount, u.Answer))
	}
	return all, err
}

// Question returns the problem of some such usage. Its subject has no customer if it is that of many, and a tenant only
// if the usage wasn't sent.
func Question(of problem.Subject, amount decimal.Decimal, answer string) problem.Case {
	kind := noPrice
	if name, _ := freeusage.Split(answer); name == freeusage.NoSubscription {
		kind = noSubscription
	}
	p := kind.New("", "")
	p.Subject = of
	p.Answer = answer
	p.Amount = amount.String()
	if of.Customer != "" && of.Tenant == "" { // it was sent, so it has lines
		args := problem.Args{"lane": of.Lane, "customer": of.Customer, "meter": of.Meter}
		p.Offer(problem.Decision{Subject: of, Amount: p.Amount, Args: args}, FreeOrOwed.Answers...)
	}
	questions := []problem.Case{p}
	p.Text = questionText(questions)
	p.Fix = questionFix(questions, nil)
	return p
}

// JoinQuestions puts one problem in the place of all questions. given are the answers that the settings have.
func JoinQuestions(problems []problem.Case, given freeusage.Answers) []problem.Case {
	isQuestion := func(p problem.Case) bool { return p.Answer != "" }
	first := slices.IndexFunc(problems, isQuestion)
	if first < 0 {
		return problems
	}
	questions := slices.DeleteFunc(slices.Clone(problems), func(p problem.Case) bool { return !isQuestion(p) })
	joined := problems[first]
	joined.Code = FreeOrOwed.Code
	joined.Answer = ""
	joined.Text = questionText(questions)
	joined.Fix = questionFix(questions, given)
	for _, q := range questions[1:] {
		joined.Decisions = slices.Concat(joined.Decisions, q.Decisions)
	}
	if len(questions) > 1 {
		joined.Amount = ""
	}
	return slices.Insert(slices.DeleteFunc(slices.Clone(problems), isQuestion), first, joined)
}

func questionText(questions []problem.Case) string {
	var kinds []string
	amounts := map[string][]string{}
	for _, q := range questions {
		name, _ := freeusage.Split(q.Answer)
		kind := "On the plan `" + name + "`, which has no price for it"
		switch name {
		case freeusage.NoSubscription:
			kind = "Without a subscription"
		case freeusage.NoPrice:
			kind = "While the subscription had no price for it"
		}
		if amounts[kind] == nil {
			kinds = append(kinds, kind)
		}
		whose := "other customers"
		if q.Customer != "" {
			whose = "`" + q.Customer + "`"
		}
		amounts[kind] = append(amounts[kind], fmt.Sprintf("%s `%s` of %s", units.Thousands(fmt.Sprint(q.Amount)), q.Meter, whose))
	}
	var text strings.Builder
	text.WriteString("No invoice will bill some usage, and nobody has said that it is free.")
	for _, kind := range kinds {
		text.WriteString(" " + kind + ": " + strings.Join(amounts[kind], ", ") + ".")
	}
	return sanitize.Line(text.String())
}

func questionFix(questions []problem.Case, given freeusage.Answers) string {
	fix := fmt.Sprintf("If this usage is meant to be free, set `usage.unbilled.free: [%s]`, leaving out any entry whose "+
		"customers have to pay, and restart the relays. If the usage is owed, subscribe the customer or add the price.",
		strings.Join(answersTo(questions, given), ", "))
	wasSent := func(q problem.Case) bool { return q.Customer != "" && q.Tenant == "" }
	if i := slices.IndexFunc(questions, wasSent); i >= 0 {
		fix += fmt.Sprintf(" Unless you backdate the subscription or price, the earlier usage stays unbilled. "+
			"Then bill by hand what `weir invoices late` lists, if nobody has yet, and record that for each customer, "+
			"as in `weir invoices write-off --billed-by-hand --customer %s --meter %s`.",
			sanitize.Argument(questions[i].Customer), sanitize.Argument(questions[i].Meter))
	}
	if slices.ContainsFunc(questions, func(q problem.Case) bool { return q.Tenant != "" }) {
		fix += " weir sends the raw usage that the new subscription or price covers. If `weir explain` still shows some usage " +
			"as free afterwards, bill only that by hand, unless somebody already has."
	}
	return sanitize.Line(fix)
}

// answersTo returns the given answers, and those that the questions need besides. An answer for all plans is left out
// if one for a single plan may do, since it would hide every price that is forgotten later.
func answersTo(questions []problem.Case, given freeusage.Answers) freeusage.Answers {
	all := slices.Clone(given)
	var forAllPlans []string
	for _, q := range questions {
		if name, _ := freeusage.Split(q.Answer); name == freeusage.NoPrice {
			forAllPlans = append(forAllPlans, q.Answer)
		} else if !slices.Contains(all, q.Answer) {
			all = append(all, q.Answer)
		}
	}
	added := slices.Clone(all[len(given):])
	for _, answer := range forAllPlans {
		_, meter := freeusage.Split(answer)
		if !added.Cover(freeusage.Kind{Replaced: true}, meter) && !slices.Contains(all, answer) {
			all = append(all, answer)
		}
	}
	return all
}
