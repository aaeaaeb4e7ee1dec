/** Fetches the page's data from PD. */
import { useEffect, useRef, useState } from 'preact/hooks'
import type { ApiResponses } from '../api.js'

type Parameters = Readonly<Record<string, string | number>>

/** Builds a URL relative to the script, so that a reverse proxy can add a path prefix. */
export const urlOf = (path: string): string => new URL(path, import.meta.url).href

export const tokenItem = 'karst-token'
const responseMsMax = { GET: 10_000, POST: 60_000 }
const retryMs = 3_000
const badRequest = 400

export interface Fetched<T> {
  readonly value?: T
  /** When `value` arrived, by the browser's clock. */
  readonly receivedAtMs?: number
  /** The last failure. `code` is the HTTP status, or 0 if there was no response. */
  readonly failure?: { readonly code: number; readonly text: string }
}

/** Requests data from PD. Never rejects. */
export async function fetchApi<P extends keyof ApiResponses>(
  path: P,
  parameters: Parameters,
  method: keyof typeof responseMsMax = 'GET',
): Promise<Fetched<ApiResponses[P]>> {
  const token = sessionStorage.getItem(tokenItem)
  const query = new URLSearchParams(Object.entries(parameters).map(([name, value]) => [name, String(value)]))
  try {
    const response = await fetch(urlOf(`api/${path}?${String(query)}`), {
      method,
      headers: token === null ? {} : { authorization: `Bearer ${token}` },
      signal: AbortSignal.timeout(responseMsMax[method]),
    })
    // A reverse proxy reports a PD that is down in its own format.
    if (response.headers.get('content-type')?.includes('json') !== true)
      throw new Error(`HTTP status ${response.status}`)
    const body: unknown = await response.json()
    return response.ok
      ? { value: body as ApiResponses[P], receivedAtMs: Date.now() }
      : { failure: { code: response.status, text: (body as { error: string }).error } }
  } catch (error) {
    return { failure: { code: 0, text: `PD is not responding (${(error as Error).message})` } }
  }
}

/**
 * A hook that returns the last response, and keeps it after a failure. It fetches again when the parameters or `version` change, and
 * after a failure that may pass. It sends one request at a time.
 */
export function useApi<P extends keyof ApiResponses>(
  path: P,
  parameters: Parameters,
  version: unknown,
): Fetched<ApiResponses[P]> {
  const [retries, setRetries] = useState(0)
  const requestKey = JSON.stringify([parameters, version, retries])
  const [last, setLast] = useState<Fetched<ApiResponses[P]> & { readonly requestKey?: string }>({})
  const isFetching = useRef(false)
  useEffect(() => {
    if (isFetching.current || last.requestKey === requestKey) return
    isFetching.current = true
    void fetchApi(path, parameters).then(fetched => {
      isFetching.current = false
      setLast(({ value, receivedAtMs = 0 }) => ({
        ...(value !== undefined && { value, receivedAtMs }),
        ...fetched,
        requestKey,
      }))
    })
  }, [requestKey, last])
  useEffect(() => {
    if (last.failure === undefined || last.failure.code === badRequest) return undefined
    const timer = setInterval(() => {
      if (!document.hidden) setRetries(count => count + 1)
    }, retryMs)
    return () => {
      clearInterval(timer)
    }
  }, [last])
  return last
}

/** A hook that counts intervals while the page is visible, so that a page in a background tab costs PD nothing. */
export function useTicks(everyMs: number): number {
  const [ticks, setTicks] = useState(0)
  useEffect(() => {
    const tick = (): void => {
      if (!document.hidden) setTicks(count => count + 1)
    }
    const timer = setInterval(tick, everyMs)
    document.addEventListener('visibilitychange', tick)
    return () => {
      clearInterval(timer)
      document.removeEventListener('visibilitychange', tick)
    }
  }, [everyMs])
  return ticks
}
