import { once } from 'node:events'
import { createServer, request, type OutgoingHttpHeaders } from 'node:http'
import type { AddressInfo } from 'node:net'
import type { Test } from 'tap'

export interface ReverseProxy {
  /** The URL under which it serves its target. */
  readonly base: string
  /** Changes how the target seems to behave. */
  readonly set: (state: 'up' | 'down' | 'hung') => void
}

/** Serves `target` under a path prefix. Like most proxies, it keeps the browser's Host. @param headers  added to each request */
export async function startProxy(t: Test, target: string, headers: OutgoingHttpHeaders = {}): Promise<ReverseProxy> {
  let upstream = 'up'
  const proxy = createServer((incoming, outgoing) => {
    const path = /^\/ops\/karst\/(.*)$/.exec(incoming.url!)?.[1]
    if (upstream === 'hung') return
    if (path === undefined || upstream === 'down')
      return void outgoing.writeHead(path === undefined ? 404 : 502).end('<h1>proxy</h1>')
    const options = { method: incoming.method, headers: { ...incoming.headers, ...headers } }
    incoming
      .pipe(
        request(target + path, options, response => {
          response.pipe(outgoing.writeHead(response.statusCode!, response.headers))
        }),
      )
      .on('error', () => outgoing.destroy())
  }).listen(0, '127.0.0.1')
  await once(proxy, 'listening')
  t.teardown(() => {
    proxy.close().closeAllConnections()
  })
  return {
    base: `http://127.0.0.1:${(proxy.address() as AddressInfo).port}/ops/karst/`,
    set: state => {
      upstream = state
      if (state === 'up') proxy.closeAllConnections()
    },
  }
}
