// Package cadence decides when a relay runs its next aggregation pass.
//
// A Planner has no database and no clock. Its caller tells it what has happened and when, and gets the next Step. No
// decision changes a sum: usage that one pass leaves is counted by the next.
//
// # Rules
//
// An early meter is one whose setting every is under a minute. With one, and an interval of a second or less, the
// stream wakes the relay between its ticks: the last rows are for that.
//
// Budgets and rests count work: the time that a pass or a look takes, less that on the network. The wait for a lock or
// for a commit is work, so a server that is slow in any way gets fewer passes.
//
//	when                                               then
//	-------------------------------------------------  -------------------------------------------------------------
//	an interval has passed                             a tick
//	a poll finds new WAL after an idle interval        a tick at once
//	at a tick, the WAL stands still and nothing is due no statement
//	  but transactions were running                    ask again after 1, 2, 4 … intervals, and at least each minute
//	at a tick, the latest pass had found nothing       a glance, and a pass only if that finds work
//	at any other tick                                  a pass, and before every fifth a probe for an old snapshot
//	a snapshot has outlasted the passes of 12 ticks    it is old: ticks leave out their pass, for up to 45 s
//	  but a flush waits, or a period ends              a pass
//	a pass has left a backlog                          another pass at once
//	a pass has counted rows, or has failed             a pass at the next tick, wherever the WAL stands
//	with an early meter, a pass has written            all relays rest as long as it worked; a tick an interval later
//	with an early meter, a pass has met another        a tick a quarter of an interval later
//	-------------------------------------------------  -------------------------------------------------------------
//	the stream moves, or a window's turn comes         a look, which saves the next tick its glance
//	  but passes have worked over a tenth of the time  that look waits, until the tick at most
//	  but vain looks have worked over 1.5 % of it      the same; the first two after new rows don't count
//	  but a snapshot is old, or passes fail            no look
//	a look finds new rows, or a window that may send   an extra pass, which doesn't move the next tick
//	  but the pass would delay that tick               none
//	  but an extra pass has sent nothing               none, until there are new rows
//	a look finds only running transactions             one more after 10 ms; with a synchronous standby, each tick asks
package cadence
