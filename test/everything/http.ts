/** The part `api`: conditional writes through a `karst api` process, which has only a tenant's certificate. */
import assert from 'node:assert/strict'
import { randomUUID } from 'node:crypto'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { serve, type Service } from '../../bench/harness/cli-service.js'
import { digestOfToken } from '../../src/api/access.js'
import { freePorts } from '../../src/verify/free-ports.js'
import { Caller, key, put, type Reply } from '../api/kit.js'
import type { Own } from './checks.js'
import { assertCleanLog } from './oracles.js'
import type { Site } from './site.js'
import { secretText } from './tenant.js'
import { TransientError } from './workers.js'

type Outcome = 'acknowledged' | 'conflict' | 'refused' | 'unknown'

const faultStatuses = [408, 429, 503, 504]

/** @param replies  to one write, and to its repetitions with the same Idempotency-Key */
export function outcomeOfWrite(replies: readonly Pick<Reply, 'status' | 'text' | 'body'>[]): Outcome {
  const [final, ...repeated] = replies.filter(({ status }) => !faultStatuses.includes(status))
  if (final === undefined) return replies.some(({ body }) => body.error?.isUndetermined) ? 'unknown' : 'refused'
  assert.ok([200, 409].includes(final.status), `a write got ${final.status} ${final.text}`)
  for (const { status, text } of repeated)
    assert.ok(status === final.status && text === final.text, `a repeated call got ${text}, after ${final.text}`)
  return final.status === 200 ? 'acknowledged' : 'conflict'
}

/**
 * A key with one writer. Each write checks the key's version, sets a new value and increments a counter. A write with an unknown outcome
 * may therefore apply later, but only until another one has applied.
 */
export class CountedKey {
  #value: unknown
  #count = 0
  #unknown: unknown[] = []

  constructor(readonly name: string) {}

  /** @param isStale  the write has checked a version that the key no longer had */
  record(value: string, outcome: Outcome, isStale = false): void {
    if (isStale) assert.ok(outcome !== 'acknowledged', `${this.name}: a write with a stale version was acknowledged`)
    else if (outcome === 'acknowledged') this.#apply(value)
    else if (outcome === 'unknown') this.#unknown.push(value)
    else if (outcome === 'conflict')
      assert.ok(this.#unknown.length > 0, `${this.name}: a check failed, but no write can have changed the key`)
  }

  check(value: unknown, count: number): void {
    if (this.#unknown.includes(value)) this.#apply(value)
    assert.ok(
      value === this.#value && count === this.#count,
      `${this.name} is ${String(value)} after ${count} writes, but should be ${String(this.#value)} after ${this.#count}`,
    )
  }

  #apply(value: unknown): void {
    this.#value = value
    this.#count++
    this.#unknown = []
  }
}

export class HttpWriters {
  /** The first sends each write twice with an Idempotency-Key. The second sends it once, without one. */
  readonly writers = ['repeated', 'single'].map(name => ({ model: new CountedKey(name), calls: 0 }))
  readonly #outcomes: Record<Outcome, number> = { acknowledged: 0, conflict: 0, refused: 0, unknown: 0 }

  private constructor(
    readonly server: Service,
    readonly caller: Caller,
  ) {}

  /** @param tenant  the name of a keyspace and of its certificate */
  static async start(site: Site, tenant: string, own: Own): Promise<HttpWriters> {
    const token = randomUUID()
    const accessFile = join(site.folder, 'access.toml')
    writeFileSync(accessFile, `app = { token-sha256 = ["${digestOfToken(token)}"], read-write = ["${tenant}"] }`)
    const address = `127.0.0.1:${(await freePorts(1))[0]}`
    const { caPath, certPath, keyPath } = site.ca.filesOf(tenant)
    const server = serve({ teardown: close => own({ close }) }, [
      ...['api', '--json', '--addr', address, '--access-file', accessFile, '--pd', site.processes.pdAddresses.join()],
      ...['--ca-path', caPath, '--cert-path', certPath, '--key-path', keyPath],
    ])
    void server.ended.then(() => writeFileSync(join(site.folder, 'api.log'), server.text.err))
    await server.line
    return new HttpWriters(server, new Caller(`http://${address}`, token, tenant))
  }

  /** No fault hits the server itself, so a lost connection fails the run. A writer's calls must not overlap. */
  async readAndWrite(at: number): Promise<void> {
    const writer = this.writers[at]!
    const { model } = writer
    const version = await this.#read(model)
    const value = `${secretText} ${++writer.calls}`
    // Every fourth write requires that the key is absent, so the server must refuse it.
    const isStale = version !== null && writer.calls % 4 === 0
    const checks = [{ ...key(model.name), version: isStale ? null : version }]
    const writes = [put(model.name, value), { type: 'add', key: `${model.name}/count`, amount: 1 }]
    const idempotencyKey = at === 0 ? randomUUID() : undefined
    const replies = [await this.caller.write(writes, checks, idempotencyKey)]
    if (idempotencyKey !== undefined) replies.push(await this.caller.write(writes, checks, idempotencyKey))
    const outcome = outcomeOfWrite(replies)
    model.record(value, outcome, isStale)
    this.#outcomes[outcome]++
    if (outcome === 'refused' || outcome === 'unknown') throw new TransientError(replies[0]!.text)
  }

  /** @returns the key's version */
  async #read(model: CountedKey): Promise<string | null> {
    const { status, text, body } = await this.caller.send('read', {
      reads: [model.name, `${model.name}/count`].map(key),
    })
    if (faultStatuses.includes(status)) throw new TransientError(text)
    assert.ok(status === 200, `a read got ${status} ${text}`)
    const [found, count] = body.results!
    model.check(found!.value, Number(count!.value ?? 0))
    return found!.version
  }

  /** The last check, after the load has stopped. */
  async finish(): Promise<string> {
    for (const { model } of this.writers) await this.#read(model)
    assertCleanLog('karst api', this.server.text.out + this.server.text.err)
    const { acknowledged, conflict, refused, unknown } = this.#outcomes
    const text = `${acknowledged} writes were acknowledged, ${conflict} failed their check, ${refused} were refused, ${unknown} unknown`
    assert.ok(acknowledged > 0 && conflict > 0, `not exercised: ${text}`)
    return text
  }
}
