/*
 * A spin model of the horizons of leases, and of reads without a timestamp. pauses.md describes the protocol and numbers its rules.
 *
 * Node A leads term 2, and is the worst case: its clock has stopped, so its lease never expires, and it receives every
 * response that extends the lease, however late, but no message that would end it. No other clock matters either, so
 * vote guards and elections may end at any time. PD's time advances only in a step of its own, which need never be taken.
 *
 * A leader's messages are not consumed, so each may arrive late, out of order, repeatedly or never. A late one acts like a
 * new one with the same content. A vote arrives at once or never, but its candidate may count it at any later time.
 * Only A offers horizons, because those of its successors would only raise the floors.
 *
 * One search of everything would be too large, so a macro selects a scenario. Each BUG_ macro breaks one rule, and must
 * make the assertion fail.
 */
#if defined(MEMBERSHIP) /* three voters and a spare node, with two changes by any leaders */
#define NODES 4
#define VOTERS 7
#define CHANGES 2
#define LAST_TERM 4
#define LAST_TIME 0
#elif defined(FIVE_VOTERS) /* the fewest with which a follower that A still counts can have a later leader */
#define NODES 5
#define VOTERS 31
#define CHANGES 0
#define LAST_TERM 4
#define LAST_TIME 0
#else /* THREE_VOTERS, with restarts, transfers, splits and a PD whose time moves */
#define NODES 3
#define VOTERS 7
#define CHANGES 0
#define LAST_TERM 4
#define LAST_TIME 2
#endif

#define A 0
#define A_TERM 2
#define LEAD 1 /* how far a horizon may be above an issued timestamp */
#define UNKNOWN 9
#define NONE 255

#define FOLLOWER 0
#define CANDIDATE 1
#define TRANSFER_CANDIDATE 2
#define LEADER 3

#define max(a, b) ((a) > (b) -> (a) : (b))
#define has(set, n) (((set) >> (n)) & 1)
#define count(set) (has(set, 0) + has(set, 1) + has(set, 2) + has(set, 3) + has(set, 4))
#define isQuorum(set, config) (2 * count((set) & voters[config]) > count(voters[config]))

byte pdTime;
byte lowestCommit = NONE; /* by a successor */

/* Raft. The log holds only membership changes, and a configuration is named by their number. */
byte term[NODES] = A_TERM;
byte role[NODES];
byte votes[NODES]; /* a candidate's set of voters */
byte log[NODES];
byte applied[NODES];
byte voters[CHANGES + 1] = VOTERS;
byte committed;

/* What the leader of each term sends. */
byte floor[LAST_TERM + 1] = NONE; /* NONE until it is elected */
byte logOf[LAST_TERM + 1];

/* A. It never votes, because it would step down first. */
byte acknowledged[NODES]; /* the highest horizon in a node's responses, even in those that still wait */
byte leaseHorizon;
bool timeoutNowSent;

/* The other nodes. */
byte horizon[NODES];
byte transferFloor[NODES] = NONE;
byte maxTs[NODES]; /* of a leader */
bool isPromised[NODES]; /* to A */
byte epochHorizon[NODES]; /* 0 unless A counts a promise in the store's current epoch */

hidden byte at, members, level;

inline setHorizon(n, value) {
  horizon[n] = value;
  floor[term[n]] = (role[n] == LEADER -> horizon[n] : floor[term[n]])
}

inline becomeFollower(n, newTerm) {
  term[n] = newTerm;
  role[n] = FOLLOWER;
  votes[n] = 0;
  maxTs[n] = 0
}

/* Rule 1: offers. A late heartbeat has an offer that A could still make. */

#ifdef BUG_OFFER_UNLIMITED
#define mayOffer(offer) (offer <= LAST_TIME + LEAD)
#else
#define mayOffer(offer) (offer <= pdTime + LEAD)
#endif

/* The highest horizon that a quorum of A's applied configuration has acknowledged. */
inline updateLease() {
  for (level : 1 .. LAST_TIME + LEAD) {
    members = 1 << A;
    for (at : 1 .. NODES - 1) { members = members | ((acknowledged[at] >= level) << at) };
    leaseHorizon = (isQuorum(members, applied[A]) -> max(leaseHorizon, level) : leaseHorizon)
  };
  skip /* a d_step may not end with a loop */
}

inline acknowledge(n, offer) {
#ifdef BUG_HORIZON_FROM_RECEIPT
  acknowledged[n] = LAST_TIME + LEAD;
#else
  acknowledged[n] = max(acknowledged[n], offer);
#endif
  updateLease()
}

inline receiveReadIndexRound(n, offer) {
  becomeFollower(n, A_TERM);
#ifndef BUG_ROUND_WITHOUT_HORIZON
  horizon[n] = max(horizon[n], offer);
#endif
  acknowledge(n, offer)
}

/* The store goes on to acknowledge horizons after a later leader has replaced the promise, and A still counts them. */
inline receiveLeaseHeartbeat(n, offer) {
  if
  :: term[n] == A_TERM -> becomeFollower(n, A_TERM); isPromised[n] = true
  :: else
  fi;
  epochHorizon[n] = max(epochHorizon[n], offer);
  acknowledge(n, offer)
}

/* Rule 3: votes. */

inline withdraw(n) {
#ifndef BUG_WITHDRAWAL_WITHOUT_HORIZON
  horizon[n] = (isPromised[n] -> max(horizon[n], epochHorizon[n]) : horizon[n]);
#endif
  isPromised[n] = false;
  epochHorizon[n] = 0
}

inline campaign(n, kind) {
  becomeFollower(n, term[n] + 1);
  role[n] = kind;
  votes[n] = 1 << n
}

inline campaignByTimeout(n) {
#ifndef BUG_TRANSFER_FLOOR_KEPT
  transferFloor[n] = NONE;
#endif
  campaign(n, CANDIDATE)
}

#ifdef PD_KEEPS_TIME /* what BUG_ONLY_CLOCKS_COMPARED assumes: PD passes a horizon before the vote guard ends */
#define isUnguarded(n) (!isPromised[n] && pdTime >= acknowledged[n])
#else
#define isUnguarded(n) (!isPromised[n])
#endif
#define isFree(n, c) (term[n] < term[c] && log[n] <= log[c] && has(voters[applied[c]], n))
#define mayVote(n, c) (isFree(n, c) && (role[c] == TRANSFER_CANDIDATE || (role[c] == CANDIDATE && isUnguarded(n))))

inline vote(n, c) {
  becomeFollower(n, term[c]);
  votes[c] = votes[c] | (1 << n);
#if defined(BUG_UNKNOWN_HORIZON_IGNORED)
  horizon[c] = (role[c] == CANDIDATE && horizon[n] != UNKNOWN -> max(horizon[c], horizon[n]) : horizon[c])
#elif !defined(BUG_VOTE_WITHOUT_HORIZON)
  horizon[c] = (role[c] == CANDIDATE -> max(horizon[c], horizon[n]) : horizon[c])
#endif
}

/* Rule 4: restarts. Only a timestamp that is requested later resolves an unknown horizon. */

inline restart(n) {
  becomeFollower(n, term[n]);
  isPromised[n] = false;
  epochHorizon[n] = 0;
  transferFloor[n] = NONE;
#ifdef BUG_HORIZON_FORGOTTEN_AT_RESTART
  horizon[n] = 0
#else
  horizon[n] = UNKNOWN
#endif
}

#ifdef BUG_BOUND_FROM_OLD_TIMESTAMP
#define upperBound LEAD
#else
#define upperBound (pdTime + LEAD)
#endif

/* Rule 5: floors. */

#define isSoleVoter(n) (voters[applied[n]] == 1 << (n))
#define isCandidate(n) (role[n] == CANDIDATE || role[n] == TRANSFER_CANDIDATE)
#define hasWon(n) (isCandidate(n) && term[n] > A_TERM && isQuorum(votes[n], applied[n]))

inline startLeading(n) {
  role[n] = LEADER;
  votes[n] = 0;
  isPromised[n] = false;
  logOf[term[n]] = log[n];
#ifndef BUG_MAX_TS_NOT_SYNCED
  maxTs[n] = pdTime;
#endif
  horizon[n] = (transferFloor[n] != NONE -> transferFloor[n] : (isSoleVoter(n) -> 0 : horizon[n]));
  floor[term[n]] = horizon[n];
  transferFloor[n] = NONE
}

/* A node drops a horizon once it has a timestamp at or above it. That timestamp raises max_ts. */
#ifdef BUG_WAIT_ENDED_BY_ESTIMATE
#define isPassed(n) (horizon[n] != 0 && horizon[n] != UNKNOWN)
#else
#define isPassed(n) (horizon[n] != 0 && horizon[n] <= pdTime)
#endif

inline dropHorizon(n) {
  maxTs[n] = (role[n] == LEADER -> pdTime : 0);
  setHorizon(n, 0)
}

#define mayFollow(n, t) (floor[t] != NONE && term[n] <= t && !(term[n] == t && role[n] == LEADER))

inline receiveAppend(n, t) {
  becomeFollower(n, t);
  isPromised[n] = false;
  log[n] = max(log[n], logOf[t]);
#ifndef BUG_APPEND_WITHOUT_FLOOR
  horizon[n] = max(horizon[n], floor[t])
#endif
}

/* Rule 6: the wait. The lowest commit timestamp is a calculated one. */

#ifdef BUG_ONLY_CLOCKS_COMPARED
/* The alternative without a floor: A only refuses a timestamp that has outrun its own clock by more than the lease. */
#define mayPrewrite(n, startTs) (role[n] == LEADER && startTs <= pdTime)
#else
#define mayPrewrite(n, startTs) (role[n] == LEADER && startTs <= pdTime && startTs >= horizon[n])
#endif

#define commitAt(ts) lowestCommit = (ts < lowestCommit -> ts : lowestCommit)

/* A split or merge gives the range to a region without a floor, whose leader syncs max_ts and commits. */
#ifdef BUG_SPLIT_BELOW_FLOOR
#define maySplit(n) (role[n] == LEADER)
#else
#define maySplit(n) (role[n] == LEADER && horizon[n] == 0)
#endif

/* Rule 7: transfers. Every successor has sent TimeoutNow to every node. So has the leader before A, whose transfer failed. */

#ifdef BUG_OLD_TIMEOUT_NOW_ACCEPTED
#define takesTimeoutNow(n, t) (role[n] == FOLLOWER && term[n] < LAST_TERM)
#else
#define takesTimeoutNow(n, t) (t < LAST_TERM && (term[n] < t || (term[n] == t && role[n] == FOLLOWER)))
#endif
#define isTimeoutNowSent(t) (t < A_TERM || (t == A_TERM -> timeoutNowSent : floor[t] != NONE))

inline receiveTimeoutNow(n, t) {
  term[n] = max(term[n], t);
#ifdef BUG_TIMEOUT_NOW_WITHOUT_FLOOR
  transferFloor[n] = 0;
#else
  transferFloor[n] = (t > A_TERM -> floor[t] : 0);
#endif
  campaign(n, TRANSFER_CANDIDATE)
}

/* Membership. A change commits in one step, once a quorum is in the leader's term. A leader never removes itself. */

#define isInTerm(m, n) (m < NODES && term[m % NODES] == term[n] && (m != A || n == A))
#define inTermOf(n) (isInTerm(0, n) | isInTerm(1, n) << 1 | isInTerm(2, n) << 2 | isInTerm(3, n) << 3)
#define changed(m) (voters[committed] ^ (1 << m))
#ifdef BUG_SOLE_VOTER_BELOW_FLOOR
#define keepsFloor(n, m) true
#else
#define keepsFloor(n, m) (horizon[n] == 0 || count(voters[committed] & changed(m)) >= 2)
#endif
#ifdef BUG_LEADER_REMOVES_ITSELF
#define mayToggle(n, m) (changed(m) != 0)
#else
#define mayToggle(n, m) (m != n)
#endif
#define isReady(n) (role[n] == LEADER && committed < CHANGES && applied[n] == committed)
#define mayChange(n, m) (isReady(n) && mayToggle(n, m) && keepsFloor(n, m) && isQuorum(inTermOf(n), committed))

inline change(n, m) {
  members = inTermOf(n) & voters[committed];
  voters[committed + 1] = changed(m);
  committed++;
  log[n] = committed;
  logOf[term[n]] = committed;
  for (at : 1 .. NODES - 1) {
    if
    :: at != n && has(members, at) && n == A -> log[at] = committed
    :: at != n && has(members, at) && n != A -> receiveAppend(at, term[n])
    :: else
    fi
  };
  skip
}

inline apply(n) {
  applied[n]++;
  if
  :: role[n] == LEADER && !has(voters[applied[n]], n) -> becomeFollower(n, term[n])
  :: else
  fi
}

inline applyOnA() {
  apply(A);
#ifndef BUG_HORIZON_KEPT_IN_CHANGE
  leaseHorizon = 0;
#endif
  updateLease()
}

/* A node campaigns with the last or the previous configuration of its log. */
#define mayCampaign(n) (role[n] != LEADER && term[n] < LAST_TERM && isUnguarded(n) && \
  has(voters[applied[n]], n) && applied[n] + 1 >= log[n])

#ifdef BUG_LEASE_KEPT_IN_TRANSFER
#define hasLease (role[A] == LEADER)
#else
#define hasLease (role[A] == LEADER && !timeoutNowSent)
#endif
#ifdef BUG_READ_AT_HORIZON
#define serves(ts) (hasLease && ts <= pdTime && leaseHorizon > 0 && ts <= leaseHorizon)
#else
#define serves(ts) (hasLease && ts <= pdTime && ts < leaseHorizon) /* rule 2 */
#endif

/*
 * Reads without a timestamp. A node can confirm one while it may still follow A, or while its store is in the epoch of a promise that A
 * counts. Neither returns once it has ended, so a quorum that confirms a read could have done so when the read arrived.
 */
#if defined(BUG_READ_FROM_LEASE)
#define mayConfirm(n) (acknowledged[n] != 0)
#else
#define mayConfirm(n) (term[n] <= A_TERM || epochHorizon[n] != 0)
#endif
#define confirmer(n) ((n < NODES && mayConfirm(n % NODES)) << n)
#ifdef BUG_ONE_RESPONSE_CONFIRMS
#define confirms(set) ((set) != 0)
#else
#define confirms(set) isQuorum((set) | 1 << A, applied[A])
#endif
#define isReplaced (floor[3] != NONE || floor[4] != NONE)

inline checkRead() {
  members = confirmer(1) | confirmer(2) | confirmer(3) | confirmer(4);
  assert(!confirms(members))
}

#define round(n, offer) \
  :: d_step { mayOffer(offer) && term[n] <= A_TERM -> receiveReadIndexRound(n, offer) }
#define heartbeat(n, offer) \
  :: d_step { mayOffer(offer) && (term[n] == A_TERM || epochHorizon[n] != 0) -> receiveLeaseHeartbeat(n, offer) }
#define withdrawal(n) \
  :: d_step { epochHorizon[n] != 0 -> withdraw(n) }
#define append(n, t) \
  :: d_step { mayFollow(n, t) -> receiveAppend(n, t) }
#define ballot(n, c) \
  :: d_step { mayVote(n, c) -> vote(n, c) }
#define prewrite(n, startTs) \
  :: d_step { mayPrewrite(n, startTs) -> commitAt(max(startTs, maxTs[n])) }
#define candidacy(n) \
  :: d_step { mayCampaign(n) -> campaignByTimeout(n) } \
  :: d_step { hasWon(n) -> startLeading(n) } \
  :: d_step { role[n] == LEADER -> becomeFollower(n, term[n]) } \
  prewrite(n, 0)
#define timeoutNow(n, t) \
  :: d_step { isTimeoutNowSent(t) && takesTimeoutNow(n, t) -> receiveTimeoutNow(n, t) }
#define toggle(n, m) \
  :: d_step { mayChange(n, m) -> change(n, m) }

#ifdef BUG_NOTICE_REPLACES_PROMISE
#define notice(n) :: d_step { isPromised[n] && floor[3] != NONE && term[n] <= 3 -> term[n] = 3; isPromised[n] = false }
#else
#define notice(n)
#endif

#if defined(MEMBERSHIP)
#define changes(n) toggle(n, 0) toggle(n, 1) toggle(n, 2) toggle(n, 3)
#define steps(n, m, k) round(n, 1) append(n, 3) candidacy(n) ballot(n, m) ballot(n, k) changes(n) \
  :: d_step { term[n] <= A_TERM -> log[n] = log[A] } \
  :: d_step { applied[n] < log[n] && !isCandidate(n) -> apply(n) }
#elif defined(FIVE_VOTERS)
#define steps(n) heartbeat(n, 1) withdrawal(n) append(n, 3) notice(n)
#else
#define offers(n, offer) round(n, offer) heartbeat(n, offer)
#define steps(n, m) timeoutNow(n, 1) timeoutNow(n, 2) timeoutNow(n, 3) offers(n, 1) offers(n, 2) offers(n, 3) \
  withdrawal(n) append(n, 3) append(n, 4) candidacy(n) ballot(n, m) prewrite(n, 1) prewrite(n, 2) \
  :: d_step { role[n] == LEADER && term[n] < LAST_TERM -> campaign(n, TRANSFER_CANDIDATE) } /* its transfer failed */ \
  :: d_step { restart(n) } \
  :: d_step { horizon[n] == UNKNOWN -> setHorizon(n, upperBound) } \
  :: d_step { isPassed(n) -> dropHorizon(n) } \
  :: d_step { maySplit(n) -> commitAt(pdTime) }
#endif

active proctype region() {
  d_step {
    role[A] = LEADER;
#if NODES == 3
    term[2] = A_TERM - 1 /* it has missed A's election */
#endif
  };
end: /* a scenario may run out of terms */
  do
#if defined(MEMBERSHIP)
  steps(1, 2, 3)
  steps(2, 1, 3)
  steps(3, 1, 2)
  changes(A)
  :: d_step { applied[A] < log[A] -> applyOnA() }
#elif defined(FIVE_VOTERS)
  steps(1) ballot(1, 2) candidacy(1)
  steps(2) ballot(2, 1) candidacy(2)
  steps(3) ballot(3, 1) ballot(3, 2)
  steps(4) ballot(4, 1) ballot(4, 2)
#else
  steps(2, 1)
  steps(1, 2)
  :: d_step { pdTime < LAST_TIME -> pdTime++ }
  :: d_step { timeoutNowSent = true }
#endif
  /* The claim. A may pause at any point, so a read that precedes a successor's commit could also follow it. */
#ifndef ONLY_READS
  :: d_step { lowestCommit != NONE -> assert(!serves(lowestCommit)) }
#endif
#ifndef ONLY_HORIZONS
  :: d_step { isReplaced && hasLease -> checkRead() }
#endif
  od
}
