import { failed, logging, reportException, undetermined } from '../../common/containment.js'
import type { Env } from '../../common/env.js'
import { err } from '../../common/result.js'
import type { RpcHandler } from '../../transport/api.js'
import type { RpcName } from '../../wire/messages.js'
import { rowOf } from '../../wire/requests.js'

/** An exception in the handler, or in sending its response, fails this request and leaves the store running. */
// Hot path: measure changes with bench get, bench put.
export function containedHandler(env: Env, name: RpcName, handler: RpcHandler<RpcName>): RpcHandler<RpcName> {
  if (rowOf(name).isUncontained) return handler
  const errorOf = rowOf(name).writes ? undetermined : failed
  return (request, respond, rpc) => {
    let hasResponded = false
    const once: typeof respond = result => {
      if (hasResponded) {
        // A second error is how `contain` reports an exception that came after the response.
        if (result.ok) reportException(env, new Error(`${name} got a second response`))
        return
      }
      hasResponded = true
      try {
        respond(result)
      } catch (thrown) {
        reportException(env, thrown)
      }
    }
    try {
      handler(request, once, rpc)
    } catch (thrown) {
      once(err(errorOf(reportException(env, thrown))))
    }
  }
}

/** The Env for request services: an exception in one of their timers or deferred calls is logged and leaves the store running. */
export function containedEnv(env: Env): Env {
  return {
    name: env.name,
    clock: env.clock,
    random: env.random,
    knobs: env.knobs,
    get network() {
      return env.network
    },
    setTimer: (delayMs, run, isRough) => env.setTimer(delayMs, logging(env, run), isRough),
    defer: run => {
      env.defer(logging(env, run))
    },
    log: (level, event, fields) => {
      env.log(level, event, fields)
    },
    failpoint: name => {
      env.failpoint(name)
    },
  }
}
