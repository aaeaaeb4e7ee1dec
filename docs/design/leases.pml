/*
 * A spin model of leases between stores. leases.md describes the protocol, and how to check the model.
 *
 * A region has three voters. The leader is on store A, and a follower on store B. The third, the rival, is the worst
 * case: it promises nothing, and may campaign at any time. So the lease and the next election both depend on the follower.
 *
 * Any enabled step may come next, so a store may pause for any time. Receiving does not consume a message, so each
 * may arrive late, out of order, repeatedly or never. Times count down, which keeps the states finite in endless runs.
 *
 * Each BUG_ macro breaks one rule, and must make an assertion fail.
 */
#define DURATION 2 /* ticks of support for one heartbeat */
#define EPOCHS 3
#define SESSIONS 2
#define SLOTS 2 /* heartbeats in flight; one response is in flight */

typedef Heartbeat {
  byte session; /* 0: no message */
  byte left; /* DURATION less the time since A sent it; in the protocol, A looks that up by a sequence number */
  bool hasRelease;
  bool isAfterLeadership /* only for the assertion */
}

/* The network. */
Heartbeat heartbeats[SLOTS];
Heartbeat response;
byte responseEpoch;
bool promiseRequested[EPOCHS + 1];
bool promiseSent[EPOCHS + 1];
bool timeoutNowSent;

/* Store A and the leader. */
byte session = 1;
byte supportEpoch;
byte supportLeft;
byte countedPromise; /* its epoch, or 0 */
bool leads = true;
bool owesRelease;

/* Store B and the follower. */
byte knownSession;
byte epoch = 1;
byte epochLeft;
byte guardLeft;
bool isPromised; /* in the current epoch; a promise in a withdrawn epoch is a part of guardLeft */
bool isReleased;
bool hasLaterTerm;

bool isRivalElected;

#define hasQuorum (leads && countedPromise == supportEpoch && supportLeft > 0)
#ifdef BUG_LEASE_KEPT_IN_TRANSFER
#define hasLease hasQuorum
#else
#define hasLease (hasQuorum && !timeoutNowSent)
#endif

#define countDown(time) time = (time > 0 -> time - 1 : 0)
#define larger(one, other) (one > other -> one : other)

inline tick() {
  countDown(heartbeats[0].left);
  countDown(heartbeats[1].left);
  countDown(response.left);
  countDown(supportLeft);
  countDown(epochLeft);
  countDown(guardLeft)
}

/* Store A. */

inline sendHeartbeat(sent) {
  sent.session = session;
  sent.left = DURATION;
  sent.hasRelease = owesRelease;
  sent.isAfterLeadership = !leads;
#ifdef BUG_RELEASE_SENT_ONCE
  owesRelease = false
#endif
}

inline receiveResponse() {
  if
  :: leads ->
#ifdef BUG_SUPPORT_FROM_RECEIPT
    supportLeft = DURATION;
#else
    supportLeft = (responseEpoch == supportEpoch -> larger(supportLeft, response.left) : response.left);
#endif
    supportEpoch = responseEpoch
  :: else -> owesRelease = owesRelease && !response.hasRelease
  fi
}

inline forgetSupport() {
  supportEpoch = 0;
  supportLeft = 0;
  countedPromise = 0
}

inline stepDown() {
  leads = false;
  forgetSupport();
  owesRelease = true
}

inline startSession() {
  session++;
  forgetSupport();
  owesRelease = false
}

inline restartA() {
  leads = false;
  startSession();
#ifdef BUG_SESSION_REUSED
  session--
#endif
}

/* Store B. */

inline withdraw() {
  guardLeft = (isPromised -> larger(guardLeft, epochLeft) : guardLeft);
  isPromised = false;
  epochLeft = 0;
  epoch++
}

#define isNewSession(received) (knownSession != 0 && received.session > knownSession)
#define accepts(received) (received.session >= larger(knownSession, 1) && (epoch < EPOCHS || !isNewSession(received)))

inline receiveHeartbeat(received) {
  if
  :: isNewSession(received) -> withdraw()
  :: else
  fi;
  knownSession = received.session;
  if
  :: received.hasRelease -> isPromised = false; isReleased = true
  :: else
  fi;
  epochLeft = DURATION;
#ifndef ONLY_SAFETY
  /* Liveness: a store that no longer leads does not keep the follower from voting. */
  assert(!(isPromised && received.isAfterLeadership))
#endif
}

inline respond(received) {
  response.session = received.session;
  response.left = received.left;
  response.hasRelease = received.hasRelease;
  responseEpoch = epoch
}

inline learnLaterTerm() {
  hasLaterTerm = true;
#ifdef BUG_TERM_ENDS_PROMISE
  isPromised = false
#endif
}

inline restartB() {
  isPromised = false;
  isReleased = false;
  knownSession = 0;
  epochLeft = 0;
  hasLaterTerm = isRivalElected; /* only a vote is sure to be durable */
#ifndef BUG_EPOCH_REUSED
  epoch++;
#endif
#ifdef BUG_PROMISE_FORGOTTEN_AT_RESTART
  guardLeft = 0
#else
  guardLeft = DURATION
#endif
}

active proctype region() {
  do
  :: d_step { tick() }

  :: d_step { sendHeartbeat(heartbeats[0]) }
  :: d_step { sendHeartbeat(heartbeats[1]) }
  :: d_step { response.session == session && responseEpoch >= supportEpoch -> receiveResponse() }
  :: d_step { leads && supportEpoch != 0 -> promiseRequested[supportEpoch] = true }
  :: d_step { leads && promiseSent[supportEpoch] -> countedPromise = supportEpoch }
  :: d_step { leads -> timeoutNowSent = true }
  :: d_step { leads -> stepDown() }
  :: d_step { session < SESSIONS -> startSession() }
  :: d_step { session < SESSIONS -> restartA() }

  :: d_step { accepts(heartbeats[0]) -> receiveHeartbeat(heartbeats[0]); respond(heartbeats[0]) }
  /* The response to this one is lost, so an older response can still arrive. */
  :: d_step { accepts(heartbeats[1]) -> receiveHeartbeat(heartbeats[1]) }
  :: d_step { promiseRequested[epoch] && !hasLaterTerm && !isReleased -> isPromised = true; promiseSent[epoch] = true }
  :: d_step { epoch < EPOCHS -> withdraw() }
  :: d_step { epoch < EPOCHS -> restartB() }
  :: d_step { learnLaterTerm() }
  /* The follower votes for the rival. The target of a transfer bypasses promises and guards. */
  :: d_step { (!isPromised && guardLeft == 0) || timeoutNowSent -> hasLaterTerm = true; isRivalElected = true }
  /* A message from the new leader ends the promise. */
  :: d_step { isRivalElected -> isPromised = false }

  /* Safety. */
  :: d_step { hasLease -> assert(!isRivalElected) }
  od
}
