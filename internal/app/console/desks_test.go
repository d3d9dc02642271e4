package console

import (
	"html"
	"net/http"
	"testing"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/billing/invoice/verdict"
)

func TestDecisionNeedsRoleReasonAndToken(t *testing.T) {
	p := newPlant(t)
	lacking := decimal.NewNullDecimal(decimal.NewFromInt(-7))
	p.line("in_3", "cus_3", 30, verdict.Result{Status: verdict.Differs, Difference: lacking})
	of := html.UnescapeString(p.get("/queue").has("cus_3 7 tokens").find(`name="of" value="([^"]*)">Preview: write off`))
	token := p.post("/decisions", "of", of).is(http.StatusOK).find(`name="token" value="([^"]*)"`)

	p.reader().post("/decisions", "of", of).has("acting needs the role operate")
	p.reader().post("/decisions", "of", of, "token", token, "reason", "waived").is(http.StatusForbidden)
	p.post("/decisions", "of", of, "token", token).is(http.StatusUnprocessableEntity)
	p.post("/decisions", "of", of, "token", "AAAA-AAAA", "reason", "waived").is(http.StatusConflict)
	p.reader().post("/decisions", "of", of+"&yes=true&reason=waived&token="+token).is(http.StatusConflict)
	p.post("/decisions", "of", "do=migrate+down").is(http.StatusBadRequest)
	p.get("/queue").has("cus_3")

	p.post("/decisions", "of", of, "token", token, "reason", "waived").is(http.StatusOK).has("is written off")
	p.post("/decisions", "of", of, "token", token, "reason", "waived").has(confirmedBefore)
	p.get("/queue").lacks("cus_3")
}
