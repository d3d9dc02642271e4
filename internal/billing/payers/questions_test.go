package payers_test

import (
	"strings"
	"testing"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/billing/payers"
	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/internal/delivery/sums/freeusage"
)

// Whoever copies the line loses no earlier answer, and doesn't call every plan free if one plan may do.
func TestQuestionsAboutSentAndUnsentUsageHaveOneAnswer(t *testing.T) {
	ask := func(tenant, answer string) problem.Case {
		return payers.Question(problem.Subject{Tenant: tenant, Customer: "cus_1", Meter: "tokens"}, decimal.NewFromInt(5), answer)
	}
	other := problem.Case{Code: "drift.hours"}
	for want, problems := range map[string][]problem.Case{
		"[prod_old, no_subscription, prod_a]": {ask("", "no_subscription"), other, ask("t", "no_subscription"), ask("t", "prod_a")},
		"[prod_old, prod_a]":                  {ask("", "no_price/tokens"), ask("", "prod_a"), other},
		"[prod_old, no_price/tokens]":         {ask("", "no_price/tokens"), other},
	} {
		got := payers.JoinQuestions(problems, freeusage.Answers{"prod_old"})
		if len(got) != 2 || got[1].Code != other.Code || !got[0].Fails() || !strings.Contains(got[0].Fix, want) {
			t.Errorf("want %s, got %+v", want, got)
		}
	}
}
