/** The state that a link can share is in the URL's fragment: `#heat?measure=writes`, `#store/3`, `#regions?explain=region/12`. */
import { useEffect, useState } from 'preact/hooks'

export type Changes = Readonly<Record<string, string | number | undefined>>

export interface Route {
  /** A panel's id, `history`, `host/NAME`, `store/ID` or `pd/NAME`. Empty: the top of the overview. */
  readonly path: string
  readonly query: URLSearchParams
  /** The link to another path, with the same parameters. An undefined value removes its parameter. */
  readonly href: (path: string, changes?: Changes) => string
  /** Changes parameters without adding a history entry. */
  readonly set: (changes: Changes) => void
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
  const [hash, setHash] = useState(location.hash)
  useEffect(() => {
    onhashchange = () => {
      setHash(location.hash)
    }
  }, [])
  const set = (changes: Changes): void => {
    history.replaceState(null, '', hrefOf(parse(location.hash).path, changes))
    setHash(location.hash)
  }
  return { ...parse(hash), href: hrefOf, set }
}
