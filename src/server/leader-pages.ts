import { setTimeout as sleep } from 'node:timers/promises'
import type { StatusPage, StatusPages } from './status-http.js'

/** What a page answers, having changed nothing, when only PD's leader can answer and this member does not lead. */
export const askLeader: StatusPage = { kind: 'json', code: 503, body: { error: 'this member does not lead PD' } }
/** An election is waited for, which this member may win. */
const electionMsMax = 3_000
const askAgainMs = 200

/**
 * Who asks a member for what only PD's leader knows is sent there: TiKV's clients ask any. It is a redirect and no proxy, because clients
 * can write where doors are said to be (gateway/kept.ts), and PD fetches from no address of their choice.
 *
 * @param leaderDoor  the URL of the door of another member that leads, if one is known; no promise: this member has no door
 */
export const withLeaderPages = (pages: StatusPages, leaderDoor: () => Promise<string | undefined> | undefined): StatusPages => ({
  ...pages,
  page: async request => {
    for (const untilMs = performance.now() + electionMsMax; ; await sleep(askAgainMs)) {
      const own = await pages.page?.(request)
      const asked = own === askLeader && performance.now() < untilMs ? leaderDoor() : undefined
      if (asked === undefined) return own
      const door = await asked
      if (door !== undefined) return { kind: 'elsewhere', url: `${door}${request.path}?${String(request.query)}` }
    }
  },
})
