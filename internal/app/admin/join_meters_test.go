package admin

import (
	"reflect"
	"testing"

	"github.com/weir-relay/weir/internal/delivery/problem"
)

func TestJoinMeters(t *testing.T) {
	lacks := func(customer, meter, amount string) problem.Case {
		p := problem.Lookup("invoice.no_subscription").New("Run `weir invoices write-off --meter "+meter+"`.",
			"%s of `%s` isn't billed.", amount, meter)
		p.Subject = problem.Subject{Customer: customer, Meter: meter}
		return p
	}
	otherStep := lacks("cus_1", "d", "1")
	otherStep.Fix = "Refund it."
	apart := []problem.Case{lacks("cus_2", "b", "5"), lacks("cus_1", "a", "9"), otherStep}

	got := joinMeters(append([]problem.Case{lacks("cus_1", "a", "5"), lacks("cus_1", "b", "5"), lacks("cus_1", "c", "7")}, apart...))
	if len(got) != 1+len(apart) {
		t.Fatalf("got %+v", got)
	}
	const text = "5 of `a` isn't billed. The same holds for meter `b`. 7 of `c` isn't billed."
	const fix = "Run `weir invoices write-off --meter a`. Do the same for meters `b` and `c`."
	if got[0].Text != text || got[0].Fix != fix || !got[0].Fails() {
		t.Errorf("the joined problem is %+v", got[0])
	}
	for i, want := range apart {
		if !reflect.DeepEqual(got[1+i], want) {
			t.Errorf("got %+v, want %+v", got[1+i], want)
		}
	}
}
