/** PD's HTTP API of a scripted cluster, without sockets. */
import { toHex } from '../../../src/common/encoding/bytes.js'
import type { Trust } from '../../../src/http/http-trust.js'
import { bytesPage, type StatusRequest } from '../../../src/http/status-http.js'
import { engineKey, type Cluster } from '../../pd/cluster-kit.js'

export interface Answer {
  readonly code: number
  readonly text: string
  readonly json: unknown
}

interface Asking {
  /** Default: one that follows, if there is one. */
  readonly member?: string
  readonly trust?: Trust
  readonly onPiece?: (bytes: number) => unknown
}

export const oneLine = (json: string): string => json.replace(/\n *|(?<=":) /g, '')
export const hex = (key: string): string => toHex(engineKey(key)).toUpperCase()
export const escaped = (key: string): string => hex(key).replace(/../g, '%$&')

/** @param line  `POST config {"max-replicas":5}` */
export function requestOf(line: string, trust: Trust = 'loopback'): StatusRequest {
  const [method = '', target = '', ...body] = line.split(' ')
  const { pathname: path, search, searchParams: query } = new URL(`http://pd/pd/api/v1/${target}`)
  return { method, path, search, query, headers: {}, body: body.join(' '), trust }
}

export async function http(cluster: Cluster, line: string, { member, trust, onPiece }: Asking = {}): Promise<Answer> {
  const pages = cluster.pages.get(member ?? cluster.followers[0] ?? cluster.leader)!
  for (let [request, text] = [requestOf(line, trust), '']; ;) {
    const { code = 200, body, cursor } = bytesPage((await pages.page(request))!)
    text += Buffer.from(body).toString()
    if (!cursor) return { code, text: oneLine(text), json: JSON.parse(text) }
    await onPiece?.(body.length)
    request = { ...request, cursor }
  }
}

export const informed = (cluster: Cluster): Promise<number> =>
  cluster.until('PD knows all regions', async () => (await cluster.pd.getScheduling()).unknown === '')
