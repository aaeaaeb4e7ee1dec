/*
 * A spin model of leases between stores. store-leases.md describes the protocol, and how to check the model.
 *
 * A region has three voters. The leader is on store A, and a follower on store B. The third, the rival, is the worst
 * case: it promises nothing, and may campaign at any time. So the lease and the next election both depend on the follower.
 *
 * Any enabled step may come next, so a store may pause for any time. Receiving does not consume a message, so each
 * may arrive late, out of order, repeatedly or never. Support and guards last for one tick.
 *
 * A read without a timestamp (pauses.md) ignores A's clock, so its claim also holds if that clock stands still.
 *
 * Each BUG_ macro breaks one rule, and must make an assertion fail.
 */
#define HEARTBEATS 4 /* enough to learn the epoch, request a promise, release it, and request it again */
#define EPOCHS 2
#define SESSIONS 2

#define REQUEST 1
#define RELEASE 2

/* A heartbeat and its latest response. The index is the sequence number, from 1. */
typedef Exchange {
  byte session;
  byte namedEpoch;
  byte notice;
  bool isFresh; /* no tick has passed since it was sent */
  bool isInFlight; /* A awaits the outcome of its notice */
  bool mayGrant; /* A has not released the promise since it sent this request */
  byte responseEpoch; /* 0: no response */
  bool isRefused
}
Exchange sent[HEARTBEATS + 1];
bool timeoutNowSent;

/* Store A and the leader. */
byte session = 1;
byte sequence;
byte respondedSequence;
byte supportEpoch;
bool isSupported;
bool wantsPromise = true; /* false after the leadership has ended; the model also lets A request the promise again */
bool isGranted;
bool isDue;

/* Store B and the follower. */
byte knownSession;
byte knownSequence;
byte epoch = 1;
bool isEpochRunning;
bool isGuarded;
bool isPromised;
bool hasLaterTerm;

bool isRivalElected;
#define NO_READ 255
byte readAfter = NO_READ; /* A's last heartbeat before a read that arrived after the rival's election */
hidden byte at;

#ifdef BUG_LEASE_KEPT_IN_TRANSFER
#define hasLease (isGranted && isSupported)
#else
#define hasLease (isGranted && isSupported && !timeoutNowSent)
#endif
#ifdef BUG_READ_IN_TRANSFER
#define startsRound true
#else
#define startsRound (!timeoutNowSent)
#endif
#if defined(BUG_EARLIER_HEARTBEAT_CONFIRMS)
#define isConfirmed (isGranted && respondedSequence >= readAfter)
#elif defined(BUG_RESPONSE_CONFIRMS_WITHOUT_PROMISE)
#define isConfirmed (respondedSequence > readAfter)
#else
#define isConfirmed (isGranted && respondedSequence > readAfter)
#endif
#define owesNotice (isDue || sent[1].isInFlight || sent[2].isInFlight || sent[3].isInFlight || sent[4].isInFlight)

inline tick() {
  for (at : 1 .. HEARTBEATS) { sent[at].isFresh = false };
  isSupported = false;
  isEpochRunning = false;
  isGuarded = false
}

/* Store A. */

inline sendHeartbeat() {
  sequence++;
  sent[sequence].session = session;
  sent[sequence].namedEpoch = supportEpoch;
  sent[sequence].notice = (isDue -> (wantsPromise -> REQUEST : RELEASE) : 0);
  sent[sequence].isFresh = true;
  sent[sequence].isInFlight = isDue;
  sent[sequence].mayGrant = isDue && wantsPromise;
  isDue = false
}

inline resendUpTo(last) {
  for (at : 1 .. last) {
#ifndef BUG_RELEASE_SENT_ONCE
    isDue = isDue || sent[at].isInFlight;
#endif
    sent[at].isInFlight = false;
    sent[at].mayGrant = false
  }
}

#define awaits(n) (sent[n].responseEpoch != 0 && sent[n].session == session && n > respondedSequence)

inline receiveResponse(n) {
  if
  :: sent[n].responseEpoch != supportEpoch ->
    resendUpTo(HEARTBEATS);
    supportEpoch = sent[n].responseEpoch;
    isGranted = false;
    isDue = isDue || wantsPromise
  :: else
  fi;
  isGranted = (isGranted || sent[n].mayGrant) && !sent[n].isRefused;
  sent[n].isInFlight = false;
  resendUpTo(n);
  respondedSequence = n;
#ifdef BUG_SUPPORT_FROM_RECEIPT
  isSupported = true
#else
  isSupported = sent[n].isFresh
#endif
}

inline release() {
  for (at : 1 .. HEARTBEATS) { sent[at].mayGrant = false };
  wantsPromise = false;
  isGranted = false;
  isDue = supportEpoch != 0
}

/* A has lost contact. After release(), this is also a restart of A. */
inline startSession() {
  resendUpTo(HEARTBEATS);
#ifndef BUG_SESSION_REUSED
  session++;
#endif
  supportEpoch = 0;
  isGranted = false;
  isDue = false
}

/* Store B. */

inline withdraw() {
  isGuarded = isGuarded || (isPromised && isEpochRunning);
  isPromised = false;
  isEpochRunning = false;
  knownSession = 0;
  knownSequence = 0;
  epoch++
}

/* A heartbeat of another session is a withdraw() followed by this step. */
#ifdef BUG_OVERTAKEN_HEARTBEAT_ACCEPTED
#define accepts(n) (n <= sequence && (knownSession == 0 || knownSession == sent[n].session))
#else
#define accepts(n) (n <= sequence && (knownSession == 0 || knownSession == sent[n].session) && n > knownSequence)
#endif

inline receiveHeartbeat(n) {
  knownSession = sent[n].session;
  knownSequence = n;
  isEpochRunning = true;
  sent[n].responseEpoch = epoch;
  sent[n].isRefused = isPromised && hasLaterTerm; /* the follower needs its leader, with or without a notice */
  if
  :: sent[n].namedEpoch == epoch && sent[n].notice == RELEASE -> isPromised = false
  :: sent[n].namedEpoch == epoch && sent[n].notice == REQUEST ->
    isPromised = isPromised || !hasLaterTerm;
    sent[n].isRefused = hasLaterTerm
  :: else
  fi
}

inline learnLaterTerm() {
  hasLaterTerm = true;
#ifdef BUG_TERM_ENDS_PROMISE
  isPromised = false
#endif
}

inline restartB() {
  withdraw();
  hasLaterTerm = isRivalElected; /* only a vote is sure to be durable */
#ifdef BUG_EPOCH_REUSED
  epoch--;
#endif
#ifdef BUG_PROMISE_FORGOTTEN_AT_RESTART
  isGuarded = false
#else
  isGuarded = true
#endif
}

#define deliveries(n) \
  :: d_step { accepts(n) -> receiveHeartbeat(n) } \
  :: d_step { awaits(n) -> receiveResponse(n) }

active proctype region() {
  do
  :: d_step { tick() }
  deliveries(1)
  deliveries(2)
  deliveries(3)
  deliveries(4)

  :: d_step { sequence < HEARTBEATS -> sendHeartbeat() }
  :: d_step { wantsPromise -> release() }
  :: d_step { wantsPromise = true; isDue = supportEpoch != 0 }
  :: d_step { isGranted -> timeoutNowSent = true }
  :: d_step { session < SESSIONS && supportEpoch != 0 -> startSession() }

  :: d_step { epoch < EPOCHS && knownSession != 0 -> withdraw() }
  :: d_step { epoch < EPOCHS && knownSession != 0 -> restartB() }
  :: d_step { learnLaterTerm() }
  /* The follower votes for the rival. The target of a transfer bypasses promises and guards. */
  :: d_step { (!isPromised && !isGuarded) || timeoutNowSent -> hasLaterTerm = true; isRivalElected = true }
  /* A message from the new leader ends the promise. */
  :: d_step { isRivalElected -> isPromised = false }

  /* Safety. */
#ifndef ONLY_READS
  :: d_step { hasLease -> assert(!isRivalElected) }
#endif
#ifndef ONLY_SAFETY
  /* No round confirms a read that arrives after the election. */
  :: d_step { readAfter == NO_READ && isRivalElected && isGranted && startsRound -> readAfter = sequence }
  :: d_step { readAfter != NO_READ -> assert(!isConfirmed) }
#endif
#if !defined(ONLY_SAFETY) && !defined(ONLY_READS)
  /* Liveness: A's heartbeats extend an unwanted promise only while A is still trying to release it. */
  :: d_step { !wantsPromise && !owesNotice && knownSession == session -> assert(!isPromised) }
#endif
  od
}
