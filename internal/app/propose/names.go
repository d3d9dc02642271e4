package propose

import "regexp"

// The patterns here match the names of tables and columns, as words returns them.

// What a table is for.
var (
	usageTable = regexp.MustCompile(`usage|(^|_)meter|consumption|(^|_)spend(_log|$)|billable|billing_(event|record)`)
	eventTable = regexp.MustCompile(`(request|event|call|log|message|generation|completion|run|job|build|render|` +
		`email|sms|deliver(y|ie)|quer(y|ie)|execution|invocation|view|scan|transcription|conversion|record|result|` +
		`response|submission|trace|span|task|click|check|search|searche|prediction|inference|transaction|ledger)s?$`)
	frameworkTable = regexp.MustCompile(`^(django|auth|djstripe|pay|active_storage|solid|good|delayed|oban|river|` +
		`celery|oauth)_|migration|audit|webhook|rate_?limit`)
	frameworkSchema = regexp.MustCompile(
		`^(auth|storage|realtime|cron|net|pgboss|graphile_worker|hdb_catalog|stripe)\.`)
	settingsTable = regexp.MustCompile(
		`(^|_)(plan|price|pricing|product|tier|rate|limit|quota|threshold|alert|rule|config|configuration|` +
			`setting|polic(y|ie)|template|definition|model|key|token|member|membership|cache)s?$`)
	moneyTable = regexp.MustCompile(`invoice|payment|payout|purchase|refund|coupon|top_?up|overage|` +
		`(^|_)(subscription|subscription_item|grant|fee|balance|wallet|adjustment)s?$`)
	copyTable = regexp.MustCompile(`(^|_)(old|legacy|archived?|backups?|bak|tmp|temp|copy|snapshots?)(_|$)`)

	reportTable = regexp.MustCompile(`(usage|meter|billing).*(report|sync|export|submission|push|outbox|backup)|` +
		`(reported|synced|stripe|metronome).*(usage|meter|report)`)
	reportColumn = regexp.MustCompile(`(^|_)reported(_|$)|_to_(stripe|metronome)|^meter_event_id|` +
		`^(stripe|metronome)_(usage|meter|record|report|sync|sent|response|identifier)`)
)

// Quantities and times.
var (
	quantityName = regexp.MustCompile(
		`(^|_)(tokens|token_count|bytes|[kmg]b|seconds|secs|minutes|hours|credits|quantity|qty|units|characters|` +
			`chars|words|pages|segments|images|requests|calls|seats|used|consumed|usage|billable)(_|$)`)
	maybeQuantity = regexp.MustCompile(
		`(^|_)(amount|value|count|cost|spend|spent|sent|delta|bandwidth|(compute|billed|cpu|gpu)_\w+)(_|$)|^total$`)
	noQuantity = regexp.MustCompile(
		`_(id|at)$|(^|_)(max|min|avg|limit|quota|per|price|latency|retry|retries|attempts?|errors?|remaining|` +
			`balance|included|timeout|response_time|reported|synced|threshold|percent|percentage|rate|version|status|` +
			`granted|purchased|allowed|allowance|cap|before|after|ttl|window|delay|batch|interval|retention|last|` +
			`previous)(_|$)`)
	usedName        = regexp.MustCompile(`(^|_)(used|usage|consumed|spent|spend|this_(month|period|cycle))(_|$)`)
	capName         = regexp.MustCompile(`(^|_)(limit|quota|allowance|included)(_|$)`)
	chargeName      = regexp.MustCompile(`(^|_)(cost|spend|credits|billable|billed|charged)(_|$)`)
	unnamedQuantity = regexp.MustCompile(
		`^((total|current|usage|used)_)?(quantity|qty|amount|value|count|units|usage|used|total|delta)$`)
	meterName = regexp.MustCompile(
		`^((meter|metric|feature|event|usage|resource|transaction)(_name|_type|_key)?|kind|type)$`)

	endName      = regexp.MustCompile(`^(ended|finished|completed|stopped)(_at|_on)?$|^end_time$`)
	eventTime    = regexp.MustCompile(`^(occurred|happened|used|recorded|requested|event)_|^(timestamp|time|ts|at)$`)
	creationTime = regexp.MustCompile(`creat|insert|start|sent`)
	otherTime    = regexp.MustCompile(
		`delet|purg|archiv|revok|cancel|expir|updat|modif|reset|^(last|next)_|period|cycle|window`)
	epochName    = regexp.MustCompile(`^(created|created_at|created_time|timestamp|ts)$`)
	anyName      = regexp.MustCompile(``)
	cacheName    = regexp.MustCompile(`(^|_)cached?(_|$)`)
	billableName = regexp.MustCompile(`^(is_)?billable$`)
	outcomeName  = regexp.MustCompile(`status|^state$|succe|error|failed|(^|_)test`)
)

// Counters, and rows that run.
var (
	totalsName = regexp.MustCompile(
		`hourly|daily|weekly|monthly|summar|counter|rollup|aggregat|cumulat|(stats|totals|counts)$`)
	logTable     = regexp.MustCompile(`(event|log|request|call)s?$`)
	lifetimeName = regexp.MustCompile(`lifetime|all_time|cumulat`)
	resetName    = regexp.MustCompile(
		`(^|_)(resets?|renews?)(_|$)|(this|current)_(month|period|cycle)|^monthly_|_today$`)
	updateName   = regexp.MustCompile(`updated|modified`)
	eventIDName  = regexp.MustCompile(`^(request|event|message|run|job|execution|trace|call|transaction)_(id|key)$`)
	categoryName = regexp.MustCompile(`(^|_)(meter|metric|feature|model|provider|kind|type|category|region|endpoint|` +
		`service|product|sku|unit)(_name|_key|_id|_slug|_code)?$|^resource$`)
	holderName = regexp.MustCompile(`(^|_)(project|app|site|subscription|api_key|domain|environment)_id$`)

	resourceTable = regexp.MustCompile(
		`(machine|instance|server|(^|_)vm|sandbox|container|(^|_)pod|cluster|volume|disk|database|runner|lease|` +
			`rental|allocation|reservation|seat)(e?s)?(_(run|session|usage)s?)?$`)
	startName = regexp.MustCompile(`^(start(ed|s)?|launched|provisioned|allocated|activated|assigned)(_at|_on|_time)?$`)
	stopName  = regexp.MustCompile(
		`^(terminated|destroyed|released|deprovisioned|deactivated|unassigned|end|stop)_(at|on|time)$`)
	durationName = regexp.MustCompile(
		`(^|_)(ms|millis|milliseconds|s|secs?|seconds?|mins?|minutes?|hours?|days?|duration|elapsed|(up|run)?time)(_|$)`)
	sizeName = regexp.MustCompile(`(^|_)(v?cpus?|gpus?|cores|memory|ram|disk|storage|size|replicas|nodes|seats)` +
		`(_count|_cores|(_size)?_([kmgt]i?b|bytes))?$`)
)

// Days and periods.
var (
	periodStartName = regexp.MustCompile(
		`(^|_)(period|cycle|window|bucket|interval|month|week|day|hour)_(start|begin|from)`)
	periodEndName = regexp.MustCompile(
		`(^|_)(period|cycle|window|bucket|interval|month|week|day|hour)_(end|to$|until)`)
	fromName   = regexp.MustCompile(`^(starts?|from)(_date|_on|_at|_time|_datetime)?$|^(date|valid)_from$`)
	toName     = regexp.MustCompile(`^(ends?|to)(_date|_on|_at|_time|_datetime)?$|^(date|valid)_(to|until)$`)
	periodName = regexp.MustCompile(`^((usage|billing|stats?|report|metric|time|year|period|bucket|current)_)?` +
		`(date|day|hour|week|month|period|cycle|bucket)(_(key|utc|year|bucket|date))?$`)
	yearName = regexp.MustCompile(`^((usage|billing|period)_)?year$`)
	hourName = regexp.MustCompile(`^hour(_of_day)?$`)
	dayName  = regexp.MustCompile(`^day(_of_month)?$`)
	unitName = regexp.MustCompile(`hour|daily|day|week|month`)
	// lengthName is a column that lets one table have periods of several lengths.
	lengthName = regexp.MustCompile(
		`^(granularity|resolution|interval|period|(period|window|bucket)_(type|size|unit))$`)
)

// Tenants and customers.
var (
	customerName  = regexp.MustCompile(`(stripe|metronome|billing|payment|provider)_(customer|cus)(_id)?$`)
	maybeCustomer = regexp.MustCompile(`customer|(stripe|metronome|processor|billing|external|provider)_id$`)
	billingTable  = regexp.MustCompile(`stripe|billing|subscription|^pay_`)
	customerTable = regexp.MustCompile(`customers?$`)
	ledgerTable   = regexp.MustCompile(`invoice|payment|charge|order|checkout|webhook|price|product|plan`)
	groupName     = regexp.MustCompile(
		`(account|org|organi[sz]ation|team|tenant|workspace|company|customer)s?(_id|_key)?$`)
	personName  = regexp.MustCompile(`(user|owner|client|subscriber)s?(_id)?$`)
	actorName   = regexp.MustCompile(`_by(_|$)`) // as in approved_by_id
	removedName = regexp.MustCompile(`^(deleted_at|discarded_at|date_purged)$`)
	latestName  = regexp.MustCompile(`^(created|inserted)`)
)
