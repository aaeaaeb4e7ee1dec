import type { Timer } from '../../common/env.js'
import { err, ok } from '../../common/result.js'
import { matchingEvents } from '../../pd/core/event-history.js'
import type { Leadership } from '../../pd/leadership.js'
import type { MemberNode } from '../../pd/member-node.js'
import type { HandlersOf, RpcHandler, RpcHandlers } from '../../transport/api.js'
import { reportedEventsMax, type EventList, type EventQuery, type EventReport } from '../../wire/event-messages.js'
import type { RpcName, RpcResult } from '../../wire/messages.js'
import { requestRows } from '../../wire/requests.js'
import { Observer } from './observer.js'
import { senderText } from '../../meta/sender.js'
import type { ClusterView } from './event-monitor.js'

const observeMs = 1_000
const changeRequests = requestRows.filter(({ work }) => work === 'change').map(({ name }) => name)

export type EventRequest = 'GetEvents' | 'ReportEvents'

/** A PD member's part of the event history. It does nothing unless the member leads. */
export class EventService {
  readonly #node: MemberNode
  readonly #logBackup: ClusterView['logBackup']
  /** The senders of the administrative requests that are running. */
  readonly #admins = new Set<{ readonly sender: string }>()
  #observer: Observer | undefined
  #timer: Timer

  constructor(node: MemberNode, logBackup: ClusterView['logBackup']) {
    this.#node = node
    this.#logBackup = logBackup
    this.#timer = node.env.setTimer(observeMs, this.#onTimer, true)
  }

  close(): void {
    this.#timer.cancel()
  }

  /** Adds the history's own requests to PD's handlers, and attributes the changes that the others make. */
  extend<Handlers extends RpcHandlers>(handlers: Handlers): Handlers & HandlersOf<EventRequest> {
    const attributed = changeRequests.flatMap(name => {
      const handler = handlers[name] as RpcHandler<RpcName> | undefined
      return handler === undefined ? [] : [[name, this.#attributed(handler)] as const]
    })
    const own: HandlersOf<EventRequest> = {
      GetEvents: (query, respond, context) => {
        this.#node.confirmLeadership(result => {
          respond(result.ok ? ok(this.list(result.value, query)) : result)
        }, context)
      },
      ReportEvents: (report, respond, context) => {
        this.take(report, report.isBySender ? senderText(context) : undefined, respond)
      },
    }
    return { ...handlers, ...Object.fromEntries(attributed), ...own }
  }

  #attributed(handler: RpcHandler<RpcName>): RpcHandler<RpcName> {
    return (request, respond, context) => {
      if (context.role === 'store') {
        // Otherwise the first stores of a new cluster could pass for older than its history.
        this.#observe()
        return handler(request, respond, context)
      }
      const end = this.attribute(senderText(context))
      const reply: typeof respond = result => {
        end()
        respond(result)
      }
      handler(request, reply, context)
    }
  }

  /**
   * Attributes the changes of PD's state to `sender`, from now until the returned function is called. If several requests
   * overlap, a change names all their senders.
   */
  attribute(sender: string): () => void {
    const admin = { sender }
    this.#observe()
    this.#admins.add(admin)
    return () => {
      this.#observe()
      this.#admins.delete(admin)
    }
  }

  list(leadership: Leadership, query: EventQuery): EventList {
    const { events } = this.#observerOf(leadership)
    const found = matchingEvents(events, query, this.#node.env.clock.wallMs())
    return { count: found.length, events: found.slice(0, query.eventsMax), isDurable: true }
  }

  /** Records reported events, and responds once they are committed. */
  take(report: EventReport, by: string | undefined, respond: (result: RpcResult<'ReportEvents'>) => void): void {
    const node = this.#node
    const actual = report.events.length
    if (actual > reportedEventsMax)
      return respond(err({ kind: 'LimitExceeded', limit: 'reportedEventsMax', actual, max: reportedEventsMax }))
    const { leadership } = node
    if (leadership === undefined) return respond(err(node.notLeader()))
    const observer = this.#observerOf(leadership)
    const events = report.events.map(event => {
      const ageMs = Math.max(0, report.sentAtMs - event.atMs) || 0
      return observer.located({ ...event, atMs: node.env.clock.wallMs() - ageMs, by: by ?? event.by })
    })
    node.propose({ kind: 'recordEvents', batch: { events, conditions: new Map() } }, result => {
      respond(result === undefined ? err(node.notLeader()) : ok({}))
    })
  }

  readonly #onTimer = (): void => {
    this.#timer = this.#node.env.setTimer(observeMs, this.#onTimer, true)
    this.#observe(true)
  }

  #observerOf(leadership: Leadership): Observer {
    if (this.#observer?.leadership !== leadership)
      this.#observer = new Observer(this.#node, leadership, this.#logBackup)
    return this.#observer
  }

  /** Never throws, because a failure in monitoring must not stop PD. */
  #observe(withHealth = false): void {
    const { leadership, env, group, memberId } = this.#node
    // The observer would keep an ended leadership in memory, with all its regions.
    if (group.leaderId !== memberId) this.#observer = undefined
    if (leadership === undefined) return
    try {
      const observer = this.#observerOf(leadership)
      observer.observeState([...new Set([...this.#admins].map(({ sender }) => sender))].join(' or '))
      if (withHealth) observer.observeHealth()
      observer.save()
    } catch (error) {
      env.log('error', 'pd.events-failed', { reason: String(error) })
    }
  }
}
