package console

import (
	"regexp"
	"strings"
)

// wrongMessage matches the layout's message about a wrong value in a form.
var wrongMessage = regexp.MustCompile(`<p class="bad wrong" id="wrong">[^<]*</p>`)

// besideField moves that message behind the form's field, and ties the two together. Without such a field, as for a
// parameter that was typed into the address, the message stays above the form.
func besideField(page, name string) string {
	message := wrongMessage.FindString(page)
	head, form, _ := strings.Cut(page, message)
	field := regexp.MustCompile(`<input id="[^"]*" type="(text|search)" name="` + regexp.QuoteMeta(name) + `"[^>]*`)
	at := field.FindStringIndex(form)
	if message == "" || at == nil {
		return page
	}
	const tie = ` aria-invalid="true" aria-describedby="wrong" autofocus>`
	return head + form[:at[1]] + tie + message + form[at[1]+len(">"):]
}
