/** The access file: who may call the server, and in which keyspaces. */
import { hash, randomBytes } from 'node:crypto'
import type { IncomingMessage } from 'node:http'
import { TLSSocket } from 'node:tls'
import { getStaticTOMLValue, parseTOML } from 'toml-eslint-parser'
import * as v from 'valibot'
import { readToml, readTomlText } from '../config/toml.js'
import { StartupError } from '../runtime/process/startup-error.js'
import { commonNameOf } from '../transport/tls/credentials.js'
import { validated } from './body.js'
import { ApiError } from './errors.js'

export type Right = 'read-only' | 'read-write'

export interface Caller {
  /** It owns the caller's idempotency keys, so it stays the same when a token is replaced. */
  readonly name: string
  /** By a keyspace's name or number, spelled as in a URL. */
  readonly keyspaces: ReadonlyMap<string, Right>
}

const keyspaces = v.optional(
  v.array(v.pipe(v.union([v.string(), v.number()]), v.transform(String), v.regex(/^[\w-]{1,64}$/))),
  [],
)
// The message must not show the value, which may be the token itself.
const notDigest = 'Expected a list of SHA-256 digests of 64 hex digits, as `karst api token` prints it'
const digests = v.array(v.pipe(v.string(notDigest), v.regex(/^[0-9a-f]{64}$/i, notDigest), v.toLowerCase()), notDigest)
const Callers = v.record(
  v.pipe(v.string(), v.regex(/^[\w.@-]{1,64}$/)),
  v.strictObject(
    {
      'token-sha256': v.optional(digests, []),
      certificates: v.optional(v.array(v.pipe(v.string(), v.minLength(1))), []),
      'read-write': keyspaces,
      'read-only': keyspaces,
    },
    'Expected a table such as [shop-app]',
  ),
)

export const newToken = (): string => `karst_${randomBytes(32).toString('base64url')}`
export const digestOfToken = (token: string): string => hash('sha256', token)

export class Access {
  readonly #byDigest = new Map<string, Caller>()
  readonly #byCertificate = new Map<string, Caller>()

  /** @param callers  the tables of an access file */
  constructor(callers: unknown) {
    for (const [name, entry] of Object.entries(validated(Callers, callers))) {
      const rights = new Map<string, Right>()
      const caller = { name, keyspaces: rights }
      const register = <T>(map: Map<string, T>, keys: readonly string[], value: T, what: string): void => {
        for (const key of keys) {
          if (map.has(key)) throw new Error(`${name}: the ${what} ${key} is listed twice`)
          map.set(key, value)
        }
      }
      for (const right of ['read-only', 'read-write'] as const) register(rights, entry[right], right, 'keyspace')
      register(this.#byDigest, entry['token-sha256'], caller, 'digest')
      register(this.#byCertificate, entry.certificates, caller, 'certificate')
      if (entry['token-sha256'].length + entry.certificates.length === 0)
        throw new Error(`${name} needs token-sha256 or certificates`)
    }
  }

  /** @throws StartupError */
  static read(path: string): Access {
    try {
      const text = readTomlText(path)
      const [mistake] = readToml(text).mistakes
      if (mistake !== undefined) throw new Error(`line ${mistake.place.line}: ${mistake.text}`)
      return new Access(getStaticTOMLValue(parseTOML(text)))
    } catch (cause) {
      throw new StartupError('config', `the access file ${path} cannot be used: ${(cause as Error).message}`, { cause })
    }
  }

  /** A request with a token is identified by the token alone, because a proxy may have presented the certificate. @throws ApiError */
  authenticate({ headers, socket }: IncomingMessage): Caller {
    const { authorization } = headers
    if (authorization !== undefined) {
      const token = /^Bearer +(\S+)$/i.exec(authorization)?.[1]
      const caller = token === undefined ? undefined : this.#byDigest.get(digestOfToken(token))
      if (caller !== undefined) return caller
      throw new ApiError('Unauthenticated', "the Authorization header has no bearer token of the server's access file")
    }
    const certificate = socket instanceof TLSSocket && socket.authorized ? socket.getPeerX509Certificate() : undefined
    const caller = certificate && this.#byCertificate.get(commonNameOf(certificate))
    if (caller !== undefined) return caller
    throw new ApiError(
      'Unauthenticated',
      "send the header Authorization: Bearer TOKEN, or a client certificate that the server's access file names",
    )
  }
}

/** The response is the same whether or not the keyspace exists. @throws ApiError */
export function authorize({ name, keyspaces: rights }: Caller, keyspace: string, needed: Right): void {
  const right = rights.get(keyspace)
  if (right === 'read-write' || right === needed) return
  const verb = right === undefined ? 'use' : 'write'
  throw new ApiError('PermissionDenied', `${name} may not ${verb} keyspace ${JSON.stringify(keyspace.slice(0, 64))}`)
}

/** A browser adds a client certificate to the requests of any page, so a page of another origin must not get through. */
export function refuseOtherOrigins({ headers }: IncomingMessage): void {
  const { origin, host, 'sec-fetch-site': site = 'none' } = headers
  const isOwn = origin === undefined || (host !== undefined && URL.parse(origin)?.host === host)
  if (!isOwn || (site !== 'none' && site !== 'same-origin'))
    throw new ApiError('PermissionDenied', 'requests from web pages of other origins are refused')
}
