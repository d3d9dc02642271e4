#!/bin/sh
# Checks the model: the runs that must hold, and the mutants and limits that must break the property they name.
#
#   run.sh              everything, as a table
#   run.sh quick        what the Go test runs: one item, also with failovers, a copy and a takeover, and a mutant of each that shows that the check can fail
#   run.sh trail NAME   the shortest counterexample found to the mutant or limit NAME, step by step
#
# It needs spin and a C compiler; as root on Debian, it installs them if they are missing.
set -eu

models=$(cd "$(dirname "$0")" && pwd)
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
trap 'exit 130' INT TERM

# What each mutant takes away. doc.go describes the limits.
#
#   fence, fence-billed  the settle's comparison of the token; twice, for the rule itself and for the bill that follows
#   state                the settle's comparison of the state: a settle repeated after a lost answer overwrites
#                        confirmed
#   lock                 SKIP LOCKED and the claim's predicate in the UPDATE: candidates are read first, and taken by id
#   expiry               the claim's check whether the lease has expired
#   horizon              PastHorizon at the claim
#   undo                 the condition of undoing first_attempt_at: that no earlier attempt can have arrived
#   no-undo              the undoing itself: an item that never left ends as uncertain
#   identifier           one identifier for all attempts
#   refusal              treating a refused resend as uncertain
#   recover              the operator's comparison of the token
#   abandoned-lease      the claim of an expired lease
#   unsent               the proof that a request was not sent: something below weir repeats it, the first was taken,
#                        and the second one's refusal is believed
#   counter              the random token: with a counter, the outcome of a lost item's call settles the new item with
#                        its id, which is never billed
#   history              the settle's comparison of the history: an old not sent is current again, and takes back the
#                        horizon though a later claim did send
#   restored-horizon     starting the horizon when the original may have continued alone; instead, the first attempt
#                        that the copy remembers counts
#   first-attempt        the same for FirstAttempt only: a refusal is believed though the lost history had sent the item
#   decision             discarding an operator's decision when a failover replaces the history in which its evidence
#                        was seen
#   takeover-unsent      treating the items of a dead relay as ones that may have been sent
#   age                  the rule for old items: a copy sends whatever its row says is unsent
#   late-clearance       the time of a clearance: it counts from the update of the row, not from the beginning of the
#                        reading
#   cleared-for-good     the end of a clearance: a cleared item never becomes old again
#
# name | what pan finds: holds, or the property that breaks | sizes, mutants and limits
runs() {
	failover='-DFAILOVERS=1 -DWORKERS=2 -DLEASE=1 -DHORIZON=1' # the smallest that shows what is asked
	cat <<-END
	one item        |holds |
	two items       |holds |-DITEMS=2 -DOPERATORS=0 -DLEASE=1 -DHORIZON=1
	two operators   |holds |-DWORKERS=2 -DOPERATORS=2 -DLEASE=1 -DHORIZON=1
	rest            |holds |-DLIVE -DFAULTS=3 -DOPERATORS=0
	failover        |holds |-DFAILOVERS=1 -DWORKERS=2 -DLEASE=1 -DHORIZON=2
	two failovers   |holds |-DFAILOVERS=2 -DWORKERS=2 -DLEASE=1 -DHORIZON=1 -DOPERATORS=0
	lost decisions  |holds |$failover -DOPERATORS=2
	failover, rest  |holds |$failover -DOPERATORS=0 -DLIVE -DFAULTS=2
	two copies      |holds |-DCOPIES
	takeover        |holds |-DTAKEOVER -DWORKERS=2

	fence           |FENCE |-DMUTANT_FENCE
	fence-billed    |ONCE  |-DMUTANT_FENCE
	state           |EDGES |-DMUTANT_STATE
	lock            |EDGES |-DMUTANT_LOCK
	expiry          |SINGLE|-DMUTANT_EXPIRY
	horizon         |ONCE  |-DMUTANT_HORIZON
	undo            |ONCE  |-DMUTANT_UNDO
	no-undo         |REASON|-DMUTANT_NO_UNDO
	identifier      |ONCE  |-DMUTANT_IDENTIFIER
	refusal         |TRUE  |-DMUTANT_REFUSAL
	recover         |TRUE  |-DMUTANT_RECOVER -DWORKERS=2 -DOPERATORS=2 -DLEASE=1 -DHORIZON=1
	abandoned-lease |rest  |-DMUTANT_ABANDONED -DLIVE -DFAULTS=3 -DOPERATORS=0
	unsent          |ONCE  |-DMUTANT_UNSENT
	counter         |BILLED|$failover -DOPERATORS=0 -DMUTANT_COUNTER
	history         |ONCE  |$failover -DOPERATORS=0 -DMUTANT_HISTORY
	restored-horizon|ONCE  |$failover -DOPERATORS=0 -DMUTANT_RESTORED_HORIZON
	first-attempt   |TRUE  |$failover -DOPERATORS=0 -DMUTANT_FIRST_ATTEMPT
	decision        |TRUE  |$failover -DOPERATORS=2 -DMUTANT_DECISION
	takeover-unsent |TRUE  |-DTAKEOVER -DWORKERS=2 -DMUTANT_TAKEOVER_UNSENT
	age             |ONCE  |-DCOPIES -DMUTANT_AGE
	late-clearance  |ONCE  |-DCOPIES -DMUTANT_LATE_CLEARANCE
	cleared-for-good|ONCE  |-DCOPIES -DMUTANT_CLEARED_FOR_GOOD

	frozen          |ONCE  |-DLIMIT_FROZEN
	asleep          |ONCE  |-DLIMIT_ASLEEP
	short-window    |ONCE  |-DWINDOW=HORIZON
	hasty           |ONCE  |-DLIMIT_HASTY
	forgotten-call  |ONCE  |$failover -DLIMIT_FORGOTTEN_CALL
	taken-for-dead  |TRUE  |-DTAKEOVER -DWORKERS=2 -DLIMIT_FORGOTTEN_CALL
	repeat          |ONCE  |$failover -DOPERATORS=0 -DLIMIT_REPEAT
	unnoticed       |ONCE  |$failover -DOPERATORS=0 -DMUTANT_HISTORY -DMUTANT_RESTORED_HORIZON
	slow-sums       |ONCE  |-DCOPIES -DLAG=WINDOW
	END
}

die() { echo "run.sh: $*" >&2; exit 1; }

# tools makes sure that spin and a C compiler are there.
tools() {
	command -v spin >/dev/null && command -v gcc >/dev/null && return
	if [ "$(id -u)" = 0 ] && command -v apt-get >/dev/null; then
		apt-get update -qq >/dev/null && apt-get install -y -qq --no-install-recommends spin gcc libc6-dev >/dev/null ||
			die "spin and gcc were not installed: install them and run this again"
		return
	fi
	die "spin and gcc are needed: install them (Debian: apt-get install spin gcc libc6-dev) and run this again"
}

# pan NAME EXPECT FLAGS: compiles the verifier and runs it; its output is $work/out.
pan() {
	cd "$work"
	rm -f -- "$work"/*
	model=$models/weir.pml compile='-DSAFETY' search=''
	case $3 in *-DCOPIES*) model=$models/copies.pml ;; esac
	case $3 in *-DLIVE*) compile='-DNFAIR=3' search='-a -f' ;; esac
	property=''
	# Breadth first finds the shortest counterexample, mostly before a compiler that optimises is done.
	case $2 in holds | rest) ;; *) property="-DPROPERTY=$2" compile="$compile -DBFS -O0" ;; esac
	# shellcheck disable=SC2086 # words of flags
	spin -a $3 $property "$model" >out 2>&1 && gcc -O1 -w -DCOLLAPSE -DMEMLIM=4000 $compile -o pan pan.c >>out 2>&1 ||
		{ cat out >&2; die "$1: the verifier was not built: see above"; }
	# shellcheck disable=SC2086
	./pan -m1000000 -w24 $search >out 2>&1 || true
}

# finding says what the output shows: holds, the property that breaks, or why it says nothing.
finding() {
	if grep -q 'max search depth too small\|out of memory\|search was not completed' out && ! grep -q '^pan:1: \(assertion\|acceptance\)' out; then
		echo incomplete
	elif grep -q '^pan:1: assertion violated' out; then
		# With PROPERTY given, only that one can break.
		echo "$1"
	elif grep -q '^pan:1: acceptance cycle' out; then
		echo rest
	elif grep -q 'errors: 0$' out; then
		echo holds
	else
		echo "unknown"
	fi
}

# vacuous lists the rows of the table that a run never took.
vacuous() { sed -n 's/.*"printf(.\(T[0-9]*q*\) .*/\1/p' out | sort -u | tr '\n' ' '; }

number() { sed -n "s/^ *\([0-9.e+]*\)[[:space:]]*$1.*/\1/p" out | head -1; }

# report NAME EXPECT FLAGS: one line of the table.
report() {
	pan "$1" "$2" "$3"
	found=$(finding "$2")
	seconds=$(sed -n 's/.*elapsed time \([0-9.e+-]*\) seconds/\1/p' out | head -1)
	printf '| %-16s| %-6s | %-10s | %10s | %7g | %6s |\n' "$1" "$2" "$found" "$(number 'states, stored')" "${seconds:-0}" "$(number 'total actual memory usage' | cut -d. -f1)"
	[ "$found" = "$2" ] || { tail -40 out >&2; die "$1: expected $2, found $found"; }
	if [ "$1" = "one item" ] || [ "$1" = "two copies" ]; then
		missing=$(vacuous)
		[ -z "$missing" ] || die "$1: never took ${missing}of the table: what holds, holds of nothing"
	fi
}

table() {
	echo '| run             | expect | found      |     states | seconds | MB     |'
	echo '|---|---|---|---:|---:|---:|'
	runs | grep "${1:-|}" | while IFS='|' read -r name expect flags; do
		report "$(echo "$name" | sed 's/ *$//')" "$(echo "$expect" | tr -d ' ')" "$flags"
	done
}

# trail NAME: the counterexample as the printfs of the model tell it.
trail() {
	line=$(runs | grep "^$1 *|") || die "there is no run $1: take one of $(runs | cut -d'|' -f1 | tr -s ' \n' ' ')"
	expect=$(echo "$line" | cut -d'|' -f2 | tr -d ' ') flags=$(echo "$line" | cut -d'|' -f3)
	pan "$1" "$expect" "$flags"
	[ -f "${model##*/}.trail" ] || die "$1: no counterexample"
	echo "$1 breaks $expect:"
	# shellcheck disable=SC2086
	spin -k "${model##*/}.trail" -t -T $flags "-DPROPERTY=$expect" "$model" | sed '/^spin:/,$d;/^ltl/d;/^$/d'
}

tools
case ${1:-all} in
all) table ;;
quick) table '^one item \|^two failovers \|^two copies \|^takeover\|^fence \|^counter \|^age ' ;;
trail) trail "${2:?run.sh: trail needs the name of a run}" ;;
*) die "there is no $1: use nothing, quick, or trail NAME" ;;
esac
