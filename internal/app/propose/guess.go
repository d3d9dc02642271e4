package propose

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/delivery/action"
)

// New completes the answers.
func New(ctx context.Context, db *connect.Pool, given Answers, site Site) (*Proposal, error) {
	c, err := readCatalog(ctx, db)
	if err != nil {
		return nil, err
	}
	p := &Proposal{Answers: given, site: site, catalog: c}
	err = p.guess(ctx, c)
	switch advice := p.outboxAdvice(); {
	case advice == "":
	case err != nil:
		err = fmt.Errorf("%w\n%s", err, advice)
	default:
		p.Note("%s", advice)
	}
	return p, err
}

func (p *Proposal) guess(ctx context.Context, c catalog) error {
	if p.View != "" {
		if !strings.Contains(p.View, ".") {
			p.View = "public." + p.View
		}
		const sql = "SELECT concat(tenant_key, customer) FROM %s LIMIT 0"
		if _, err := fetch.Values[string](ctx, c.db, "--customers-from", fmt.Sprintf(sql, p.View)); err != nil {
			return errors.New(err.Error()) // its SQLSTATE would be explained as a fault of weir's schema
		}
	}
	customers := c.customerColumns(ctx)
	if p.Customer != "" {
		named := c.customerColumn(p.Customer)
		if named == nil {
			return action.Inputf("--customer must name a text column that exists: write TABLE.COLUMN, " +
				"or TABLE.COLUMN->>'KEY' for JSON")
		}
		customers = map[*column]int{named: 100}
	}
	c.linkOutsideTenants(customers)
	if err := p.findTable(ctx, c, customers); err != nil {
		return err
	}
	p.TableSQL = p.table.SQL
	if p.table.unread != nil {
		p.Note("The rows of %s couldn't be read, so weir has guessed from column names and keys alone: %s",
			p.Table, p.table.unread)
	}
	p.noteOldJob(c)
	noTenant := p.findTenant(ctx, c, customers)
	if noTenant != nil {
		p.site.Ask = nil // the answers would be lost
	}
	p.findReadings(ctx)
	p.findShape(ctx, c)
	err := errors.Join(noTenant, p.findMeters(ctx, c), p.findTime())
	if err == nil {
		err = p.findZone(ctx, c)
	}
	if ctx.Err() != nil {
		return errors.New("interrupted: nothing was changed")
	}
	if err != nil && len(p.Candidates) > 1 {
		var list strings.Builder
		for _, candidate := range p.Candidates {
			list.WriteString("\n  " + sanitize.Line(candidate.Table+": "+candidate.Summary()))
		}
		err = fmt.Errorf("%w\nThe likeliest tables for --table are:%s", err, &list)
	}
	return err
}

func (p *Proposal) findTenant(ctx context.Context, c catalog, customers map[*column]int) error {
	from := p.table.Columns
	named := p.table.column(p.Tenant)
	if named != nil {
		from = []*column{named}
	}
	r := c.route(ctx, from, customers)
	explained := r.customer != nil && (p.Tenant == "" || named != nil)
	if p.TenantIn != "" {
		if err := p.joinByGivenKey(ctx); err != nil {
			return err
		}
	} else if !explained && p.Tenant != "" && p.Customer != "" {
		for customer := range customers {
			if byKey, found := p.findKey(ctx, customer); found {
				p.joinBy(byKey)
			}
		}
	}
	switch {
	case p.View != "" && p.Tenant == "":
		return action.Inputf("--customers-from needs --tenant: the SQL that gives a row's tenant_key in that view")
	case p.viewSQL != "" && named != nil:
		p.TenantSQL = named.SQL
	case p.View != "" || p.viewSQL != "":
		p.TenantSQL = p.Tenant
	case !explained:
		likely := "COLUMN"
		if col := p.table.tenantColumn(); col != nil {
			likely = sanitize.Argument(col.Name)
		}
		return fmt.Errorf("no column says who pays for a row of %s: name the column of the row's tenant (account) with "+
			"--tenant %s, and the column with that tenant's id at the billing provider with --customer TABLE.COLUMN. "+
			"Or give --customers-from "+
			"a view with the columns tenant_key and customer", p.Table, likely)
	default:
		r = p.chooseRoute(ctx, r, from, customers)
		start := r.start()
		p.Tenant = start.Name
		p.Customer = r.flag()
		p.TenantSQL = r.tenantSQL()
		if len(r.path) > 0 {
			p.joinBy(p.tryLink(ctx, r))
		}
		if p.table.sampled > 0 && len(c.sample(ctx, r.customer.table, r.customer.SQL)) == 0 {
			p.Note("weir saw no customer id in %s. Tenants without a customer aren't billed, so check --customer.", p.Customer)
		}
		if start.Nullable && p.Where == "" {
			p.Note("A new row whose %s is NULL can't be billed, and weir reports it as a problem. If such rows are free, "+
				"add --where %s.",
				start.Name, sanitize.Argument(start.SQL+" IS NOT NULL"))
		}
	}
	return nil
}

// closeRoutes is the difference in score up to which either route may be right, as when both a team and its member have
// a customer.
const closeRoutes = 10

// chooseRoute asks if a route to another customer is almost as likely as the best.
func (p *Proposal) chooseRoute(ctx context.Context, best route, from []*column, customers map[*column]int) route {
	delete(customers, best.customer)
	other := p.catalog.route(ctx, from, customers)
	if other.customer == nil {
		return best
	}
	lead := best.score - other.score
	if lead > closeRoutes || lead > 0 && best.tenantSQL() == other.tenantSQL() {
		p.Note("The customer's id may also be in %s. To use that column instead, name it with --customer.", other.flag())
		return best
	}
	return p.choose("customer", "Who pays for a row of "+p.Table+"?", []route{best, other}, func(r route) Option {
		text := "the customer in the row itself"
		if len(r.path) > 0 {
			text = "its " + singular(r.key().table.noun())
		}
		return option(Answers{Tenant: r.start().Name, Customer: r.flag()}, text)
	})
}

func (p *Proposal) findTime() error {
	at := p.table.column(p.At)
	if p.At == "" && !p.counters() {
		if at = p.table.time(); at == nil {
			return fmt.Errorf("no column of %s says when the usage happened: give the column or SQL for that time with --at. %s",
				p.Table, forLevels)
		}
		p.At = at.Name
		if at.Kind == "number" {
			p.At = "to_timestamp(" + at.SQL + ")"
			if at.greatest > 1e11 { // as seconds, that is after the year 5000
				p.At = "to_timestamp(" + at.SQL + " / 1000.0)"
			}
			p.Note("%s is a number, which weir reads as the time %s. Check whether it holds seconds or milliseconds.",
				at.Name, p.At)
		}
	}
	if at != nil && at.Nullable && endName.MatchString(words(at.Name)) {
		final := at.SQL + " IS NOT NULL"
		if outcomeName.MatchString(strings.ToLower(p.Where)) { // a job that has failed may be tried again
			final += " AND (" + p.Where + ")"
		}
		p.Final = cmp.Or(p.Final, final)
	}
	return nil
}
