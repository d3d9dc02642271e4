package outboxtable

import (
	"fmt"
	"strings"
)

// triggerFacts says whose code a move may run. It is part of tableFacts.
type triggerFacts struct {
	Mover              string   // the role that moves the rows
	SuperuserFunctions []string // of triggers that a move runs as a superuser
	OpenPathFunctions  []string // of triggers whose search_path doesn't end in pg_temp
	TriggerRoles       []string // that may add a trigger, besides the table's owner and Mover
}

// triggerWarnings returns the ways in which a trigger gives somebody the rights of the role that moves the rows.
func (e Entry) triggerWarnings(facts triggerFacts) []Warning {
	var all []Warning
	for _, function := range facts.SuperuserFunctions {
		all = append(all, Warning{
			Text: fmt.Sprintf("the trigger function %s of %s runs as a superuser whenever weir marks or deletes a row",
				function, e.Table),
			Fix: "let ordinary roles own that function and the schema weir, as docs/operate/roles.md shows",
		})
	}
	for _, function := range facts.OpenPathFunctions {
		all = append(all, Warning{
			Text: fmt.Sprintf("the trigger function %s of %s looks for temporary tables before your own tables. So a relay's "+
				"role could create one, and run SQL with that function's privileges",
				function, e.Table),
			Fix: fmt.Sprintf("end the function's search_path with pg_temp, as in ALTER FUNCTION %s SET search_path = public, pg_temp",
				function),
		})
	}
	if roles := strings.Join(facts.TriggerRoles, ", "); roles != "" {
		all = append(all, Warning{
			Text: fmt.Sprintf("%s may add a trigger to %s, and that trigger would run as %s whenever weir marks or deletes a row",
				roles, e.Table, facts.Mover),
			Fix: fmt.Sprintf("REVOKE TRIGGER ON %s FROM %s", e.Table, roles),
		})
	}
	return all
}
