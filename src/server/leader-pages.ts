import type { StatusPages } from './status-http.js'

const notLeader = 503

/**
 * Who asks a member for what only PD's leader knows is sent there: TiKV's clients ask any. It is a redirect and no proxy, because clients
 * can write where doors are said to be (gateway/kept.ts), and PD fetches from no address of their choice.
 *
 * @param leaderDoor  the URL of the door of another member that leads; undefined: none is known
 */
export const withLeaderPages = (pages: StatusPages, leaderDoor: () => Promise<string | undefined> | undefined): StatusPages => ({
  ...pages,
  page: async (path, query) => {
    const own = await pages.page?.(path, query)
    const door = own?.kind === 'json' && own.code === notLeader ? await leaderDoor() : undefined
    return door === undefined ? own : { kind: 'elsewhere', url: `${door}${path}?${String(query)}` }
  },
})
