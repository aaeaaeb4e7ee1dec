/** Fetches the page's data from PD. */
import { useEffect, useRef, useState } from 'preact/hooks'
import type { Answers } from '../api.js'

type Parameters = Readonly<Record<string, string | number>>

/** Builds a URL relative to the script, so that a reverse proxy can add a path prefix. */
export const urlOf = (path: string): string => new URL(path, import.meta.url).href

export const tokenItem = 'karst-token'
const answerMsMax = { GET: 10_000, POST: 60_000 }

export interface Asked<T> {
  readonly value?: T
  /** When `value` arrived, by the browser's clock. */
  readonly receivedAtMs?: number
  /** The last failure. `code` is the HTTP status, or 0 if there was no response. */
  readonly failure?: { readonly code: number; readonly text: string }
}

/** Requests data from PD. Never rejects. */
export async function ask<P extends keyof Answers>(
  path: P,
  parameters: Parameters,
  method: keyof typeof answerMsMax = 'GET',
): Promise<Asked<Answers[P]>> {
  const token = sessionStorage.getItem(tokenItem)
  const query = new URLSearchParams(Object.entries(parameters).map(([name, value]) => [name, String(value)]))
  try {
    const response = await fetch(urlOf(`api/${path}?${String(query)}`), {
      method,
      headers: token === null ? {} : { authorization: `Bearer ${token}` },
      signal: AbortSignal.timeout(answerMsMax[method]),
    })
    // A reverse proxy reports a PD that is down in its own format.
    if (response.headers.get('content-type')?.includes('json') !== true)
      throw new Error(`HTTP status ${response.status}`)
    const body: unknown = await response.json()
    return response.ok
      ? { value: body as Answers[P], receivedAtMs: Date.now() }
      : { failure: { code: response.status, text: (body as { error: string }).error } }
  } catch (error) {
    return { failure: { code: 0, text: `PD is not responding (${(error as Error).message})` } }
  }
}

/**
 * A hook that returns the last response, and keeps it after a failure. It fetches again when the parameters or `version` change, one
 * request at a time.
 */
export function useAnswer<P extends keyof Answers>(
  path: P,
  parameters: Parameters,
  version: unknown,
): Asked<Answers[P]> {
  const question = JSON.stringify([parameters, version])
  const [last, setLast] = useState<Asked<Answers[P]> & { readonly question?: string }>({})
  const isAsking = useRef(false)
  useEffect(() => {
    if (isAsking.current || last.question === question) return
    isAsking.current = true
    void ask(path, parameters).then(asked => {
      isAsking.current = false
      setLast(({ value, receivedAtMs = 0 }) => ({
        ...(value !== undefined && { value, receivedAtMs }),
        ...asked,
        question,
      }))
    })
  }, [question, last])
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
