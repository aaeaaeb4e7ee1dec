import { utf8 } from '../../common/encoding/bytes.js'
import type { Random } from '../../common/env.js'
import type { DialRefusal } from '../../common/errors.js'
import { commonVersion, floorRelease, hasFeature, hasFloor, versionsOf } from '../../wire/features.js'
import type { Hello } from '../../wire/messages.js'
import type { Incarnations } from './incarnations.js'

/**
 * The connection handshake. A client only identifies itself. A store or PD member proves that it knows the cluster secret, and
 * requires the same proof from the node that it dialled:
 *
 *   dialler  ── Hello(nonce) ──────────────▶ acceptor
 *            ◀── Hello(nonce, its proof) ───
 *            ── Proof, requests, Raft … ───▶
 *
 * A proof is a MAC over both Hellos and the side that makes it. It cannot be replayed, because both nonces are fresh, nor be
 * used by or for another node, because it covers both identities. Except in a probe it covers the incarnations too, so a
 * server's report of a newer incarnation is authenticated.
 *
 * Both sides refuse a node that lacks a feature of the floor (wire/features.ts). Clients announce no features.
 */

/** The secret that only the nodes of a cluster know. It is never sent over the network. */
export interface ClusterSecret {
  /** @returns HMAC-SHA-256 of the message under the secret, 32 bytes */
  sign(message: Uint8Array): Uint8Array
}

export const nonceBytes = 32
const roleNumbers = { client: 0, store: 1, pd: 2 } as const
const sideBytes = 4 + 4 + 8 + 1 + 8 + 8 + nonceBytes
const incarnationBytes = 8 + 8 + 8
const hasIncarnation = (hello: Hello): boolean => hasFeature(hello.features ?? 0n, 'incarnations')

/** The bytes that a proof signs (docs/reference/wire-protocol.md, "Proof"). */
function statement(by: 'dialler' | 'acceptor', dialler: Hello, acceptor: Hello): Uint8Array {
  const label = utf8(`karst proof 1 ${by}`.padEnd(32, '\0'))
  const signed = hasIncarnation(dialler) && hasIncarnation(acceptor) ? [dialler, acceptor] : []
  const message = new Uint8Array(label.length + 2 * sideBytes + signed.length * incarnationBytes)
  message.set(label)
  writeSide(message, label.length, dialler)
  writeSide(message, label.length + sideBytes, acceptor)
  const view = new DataView(message.buffer, label.length + 2 * sideBytes)
  signed.forEach(({ incarnation, newerIncarnation, pdGeneration }, at) => {
    view.setBigUint64(at * incarnationBytes, BigInt(incarnation ?? 0), true)
    view.setBigUint64(at * incarnationBytes + 8, BigInt(newerIncarnation ?? 0), true)
    view.setBigUint64(at * incarnationBytes + 16, BigInt(pdGeneration ?? 0), true)
  })
  return message
}

function writeSide(message: Uint8Array, at: number, hello: Hello): void {
  const view = new DataView(message.buffer)
  const { lowest, highest } = versionsOf(hello)
  view.setUint32(at, lowest, true)
  view.setUint32(at + 4, highest, true)
  view.setBigUint64(at + 8, hello.clusterId, true)
  view.setUint8(at + 16, roleNumbers[hello.role])
  view.setBigUint64(at + 17, BigInt(hello.nodeId), true)
  view.setBigUint64(at + 25, hello.features ?? 0n, true)
  message.set(hello.nonce ?? new Uint8Array(nonceBytes), at + 33)
}

/** Compares in constant time. */
function isSame(left: Uint8Array, right: Uint8Array): boolean {
  let difference = left.length ^ right.length
  for (let i = 0; i < right.length; i++) difference |= (left[i] ?? 0) ^ right[i]!
  return difference === 0
}

const hasNonce = (hello: Hello): boolean => hello.nonce?.length === nonceBytes
const nameOf = ({ role, nodeId }: Hello): string =>
  role === 'client' ? 'a client' : nodeId === 0 ? `a ${role} without an id yet` : `${role} ${nodeId}`
export const wrongSecretHint =
  'the cluster secret is wrong: pass the file that PD uses to --cluster-secret-file ' +
  '(a playground keeps it in DATA-DIR/cluster-secret)'
const otherSecret = (theirs: Hello): string =>
  `${nameOf(theirs)} has another cluster secret than this node: ` +
  'all nodes of a cluster need the same --cluster-secret-file'
const noProof = (theirs: Hello): string => `${nameOf(theirs)} proves no cluster secret`

export const staleText = (theirs: Hello): string =>
  `${nameOf(theirs)} has since been started from another copy of its folder: ` + 'the newer process now owns the id'

/** @returns why the two sides are incompatible, or undefined. A cluster id of 0n is not known yet, and matches any. */
export function helloMismatch(ours: Hello, theirs: Hello): string | undefined {
  if (commonVersion(ours, theirs) === undefined) {
    return `protocol version ${textOf(theirs)} is not spoken here, ${textOf(ours)} is`
  }
  if (ours.clusterId !== 0n && theirs.clusterId !== 0n && ours.clusterId !== theirs.clusterId) {
    return `this is cluster ${ours.clusterId}, not ${theirs.clusterId}`
  }
  return isLostPd(ours, theirs) || isLostPd(theirs, ours)
    ? 'PD has been rebuilt: nodes no longer accept the old PD'
    : undefined
}

/** @returns why a node is not the expected one, or undefined */
export function nodeMismatch(
  { role, nodeId }: { readonly role: Hello['role']; readonly nodeId?: number },
  theirs: Hello,
): string | undefined {
  if (theirs.role === role && (nodeId === undefined || theirs.nodeId === nodeId)) return undefined
  if (role === 'pd' && nodeId === undefined)
    return `it is a karst ${theirs.role}, not a PD member: use PD's client port, 2379 by default`
  return `this is ${nameOf(theirs)}, not ${role} ${nodeId ?? ''}`.trimEnd()
}

const isLostPd = (pd: Hello, store: Hello): boolean =>
  pd.role === 'pd' && pd.nodeId !== 0 && store.role === 'store' && (pd.pdGeneration ?? 0) < (store.pdGeneration ?? 0)

function textOf(hello: Hello): string {
  const { lowest, highest } = versionsOf(hello)
  return lowest === highest ? String(lowest) : `${lowest} to ${highest}`
}

/** Why a handshake failed. `isForged`: a proof was wrong. */
export interface Refusal {
  readonly reason: string
  readonly isForged: boolean
  readonly code?: DialRefusal
}
const refuse = (reason: string, isForged = false): Refusal => ({ reason, isForged })
const tooOld = (theirs: Hello): Refusal => ({
  ...refuse(
    `${nameOf(theirs)} runs a release of karst before ${floorRelease}, which is not supported. ` +
      'Stop all nodes that run such a release, and then start them with the new one',
  ),
  code: 'TooOld',
})

/** `karst node` probes an address as a store that has neither an id nor features. */
const isProbe = ({ nodeId, features }: Hello): boolean => nodeId === 0 && features === undefined

/** The accepting side of the handshake. */
export class AcceptorHandshake {
  readonly #random: Random
  readonly #hello: () => Hello
  readonly #secret: ClusterSecret
  readonly #incarnations: Incarnations | undefined
  /** As it was sent, because the proof covers it. */
  #ours: Hello | undefined
  #theirs: Hello | undefined
  #isRechecked = false
  #isDone = false

  constructor(random: Random, hello: () => Hello, secret: ClusterSecret, incarnations?: Incarnations) {
    this.#random = random
    this.#hello = hello
    this.#secret = secret
    this.#incarnations = incarnations
  }

  /** The remote side's Hello, once the handshake is complete. */
  get peer(): Hello | undefined {
    return this.#isDone ? this.#theirs : undefined
  }
  /** The role that this node announced on the connection. */
  get ownRole(): Hello['role'] | undefined {
    return this.#ours?.role
  }
  get awaits(): 'hello' | 'proof' | 'nothing' {
    return this.#isDone ? 'nothing' : this.#theirs === undefined ? 'hello' : 'proof'
  }

  /** @returns the Hello to respond with, or the reason to refuse */
  onHello(theirs: Hello): { readonly response: Hello } | Refusal {
    const ours =
      theirs.forwardedFor === undefined ? this.#hello() : { ...this.#hello(), forwardedFor: theirs.forwardedFor }
    const mismatch = helloMismatch(ours, theirs)
    if (mismatch !== undefined) return refuse(mismatch)
    this.#theirs = theirs
    this.#ours = ours
    if (theirs.role === 'client') {
      this.#isDone = true
      return { response: ours }
    }
    if (!hasFloor(theirs.features) && !isProbe(theirs)) return tooOld(theirs)
    if (!hasNonce(theirs)) return refuse(noProof(theirs))
    const newerIncarnation = this.#newerThan(theirs)
    const greeting = {
      ...ours,
      nonce: this.#random.bytes(nonceBytes),
      ...(newerIncarnation !== undefined && { newerIncarnation }),
    }
    this.#ours = greeting
    return { response: { ...greeting, proof: this.#secret.sign(statement('acceptor', theirs, greeting)) } }
  }

  onProof(proof: Uint8Array): Refusal | undefined {
    const theirs = this.#theirs!
    if (!isSame(proof, this.#secret.sign(statement('dialler', theirs, this.#ours!))))
      return refuse(otherSecret(theirs), true)
    if (this.#newerThan(theirs) !== undefined) return refuse(staleText(theirs))
    this.#isDone = true
    return undefined
  }

  #newerThan(theirs: Hello): number | undefined {
    return theirs.role === this.#ours?.role ? this.#incarnations?.newerThan(theirs) : undefined
  }

  /** Compares the cluster ids again if this node's was unknown at the handshake. @returns the reason to close the connection */
  recheck(): string | undefined {
    if (this.#ours?.clusterId !== 0n || this.#isRechecked || this.#theirs?.clusterId === 0n) return undefined
    const { clusterId } = this.#hello()
    if (clusterId === 0n) return undefined
    this.#isRechecked = true
    return helloMismatch({ ...this.#ours, clusterId }, this.#theirs!)
  }
}

/** The dialling side of the handshake. */
export class DiallerHandshake {
  readonly #hello: () => Hello
  readonly #secret: ClusterSecret | undefined
  /** The Hello to send. */
  readonly greeting: Hello
  #clusterId: bigint
  #theirs: Hello | undefined

  /** @param secret  required for nodes; clients need none */
  constructor(random: Random, hello: () => Hello, secret: ClusterSecret | undefined) {
    this.#hello = hello
    this.#secret = secret
    const ours = hello()
    this.#clusterId = ours.clusterId
    this.greeting = ours.role === 'client' || secret === undefined ? ours : { ...ours, nonce: random.bytes(nonceBytes) }
  }

  /** @returns the proof to send, or the reason to close the connection */
  onHello(theirs: Hello): { readonly proof: Uint8Array | undefined } | Refusal {
    const ours = this.greeting
    const mismatch = helloMismatch(ours, theirs)
    if (mismatch !== undefined) return refuse(mismatch)
    const secret = ours.nonce === undefined ? undefined : this.#secret
    // The proof comes first, so that an old node of another cluster is not taken for one of this cluster.
    if (secret && theirs.proof && !isSame(theirs.proof, secret.sign(statement('acceptor', ours, theirs))))
      return { ...refuse(otherSecret(theirs), true), code: 'WrongSecret' }
    if (!hasFloor(theirs.features)) return tooOld(theirs)
    if (ours.forwardTo !== undefined && theirs.forwardedFor === undefined)
      return refuse(`${nameOf(theirs)} has not forwarded the connection`)
    if (secret && (theirs.role === 'client' || !hasNonce(theirs) || theirs.proof === undefined))
      return refuse(noProof(theirs))
    this.#theirs = theirs
    return { proof: secret?.sign(statement('dialler', ours, theirs)) }
  }

  /** Compares the cluster ids again if this side's was unknown at the handshake. @returns the reason to close the connection */
  recheck(): string | undefined {
    if (this.#clusterId !== 0n || this.#theirs === undefined || this.#theirs.clusterId === 0n) return undefined
    this.#clusterId = this.#hello().clusterId
    return helloMismatch({ ...this.greeting, clusterId: this.#clusterId }, this.#theirs)
  }
}
