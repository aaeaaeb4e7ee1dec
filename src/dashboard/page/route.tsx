/** The state that a link can share is in the URL's fragment: `#heat?measure=writes`, `#store/3`, `#regions?explain=region/12`. */
import { useEffect, useState } from 'preact/hooks'

export type Changes = Readonly<Record<string, string | number | undefined>>

export interface Route {
  /** A panel's id, `history`, `host/NAME`, `store/ID` or `pd/NAME`. Empty: the top of the overview. */
  readonly path: string
  readonly query: URLSearchParams
  /** Identifies the entry of the browser's history. An overlay has the id of the page below it. */
  readonly visitId: number
  /** The link to another path, with the same parameters. An undefined value removes its parameter. */
  readonly href: (path: string, changes?: Changes) => string
  /** Changes parameters without adding a history entry. */
  readonly set: (changes: Changes) => void
  /** Opens or closes an overlay, by its parameter. An overlay is a history entry, so that Back closes it. */
  readonly overlay: (name: string, value: string | undefined) => void
}

/** The state of an entry of the browser's history. */
interface Visit {
  readonly id: number
  readonly isOverlay?: true
}

/** null for an entry that a link has just created. */
export const currentVisit = (): Visit | null => history.state as Visit | null

/** Ids start at the time, because entries from before a reload keep theirs. */
let nextVisitId = Date.now()

function located(): { readonly hash: string; readonly visitId: number } {
  if (currentVisit() === null) history.replaceState({ id: nextVisitId++ }, '')
  return { hash: location.hash, visitId: currentVisit()!.id }
}

function parse(hash: string): { readonly path: string; readonly query: URLSearchParams } {
  const [, path = '', query = ''] = /^#?([^?]*)\??(.*)$/.exec(hash) ?? []
  return { path: new URLSearchParams(`path=${path}`).get('path')!, query: new URLSearchParams(query) }
}

function hrefOf(path: string, changes: Changes = {}): string {
  const { query } = parse(location.hash)
  for (const [name, value] of Object.entries(changes)) {
    if (value === undefined) query.delete(name)
    else query.set(name, String(value))
  }
  return `#${encodeURIComponent(path)}${query.size === 0 ? '' : `?${String(query)}`}`.replaceAll('%2F', '/')
}

export function useRoute(): Route {
  const [{ hash, visitId }, setLocation] = useState(located)
  useEffect(() => {
    // Links to a fragment cause this event too.
    onpopstate = () => {
      setLocation(located())
    }
  }, [])
  const set = (changes: Changes): void => {
    history.replaceState(currentVisit(), '', hrefOf(parse(location.hash).path, changes))
    setLocation(located())
  }
  const overlay = (name: string, value: string | undefined): void => {
    if (value === undefined && currentVisit()?.isOverlay) return history.back()
    if (value !== undefined && !parse(location.hash).query.has(name))
      history.pushState({ id: visitId, isOverlay: true } satisfies Visit, '')
    set({ [name]: value })
  }
  return { ...parse(hash), visitId, href: hrefOf, set, overlay }
}
