/** Adds the units of src/deploy/services to the modelled hosts. It asserts that no SQL port opens before root has a password. */
import assert from 'node:assert/strict'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { deploy, status } from '../../src/deploy/operations.js'
import { hashOf } from '../../src/deploy/services/sql-password.js'
import type { Session } from '../../src/deploy/session.js'
import { folder, type Owner } from '../cli/kit.js'
import { Model, release, type ModelHost } from './model.js'

const ownScript = /karst-(tidb|api|prometheus|node-exporter|backup)|with_apt install prometheus/
const numberOf = ({ address }: ModelHost): string => address.split('.').at(-1)!

export class ServicesModel extends Model {
  /** The files that each running unit has read, by names such as `karst-tidb 1`. */
  readonly units = new Map<string, string>()
  /** Each restart, reload and base. */
  readonly events: string[] = []
  rootHash = ''
  hasLog = false
  baseDamage: string | undefined
  baseUnchecked: string | undefined
  restoreProblem: string | undefined
  /** The command dies after this many more scripts of these services. */
  scriptsLeft = Infinity

  override get session(): Session {
    const session = super.session
    const { remote } = session.world
    const run: typeof remote.run = async (target, script) => {
      const host = this.host(target.address)
      if (script.includes('echo clock')) return `${await remote.run(target, script)}\n${this.#probe(host)}`
      if (!ownScript.test(script)) return await remote.run(target, script)
      assert.ok(this.scriptsLeft > 0, 'killed')
      const output = this.#run(host, script)
      assert.ok(--this.scriptsLeft > 0, 'killed')
      return output
    }
    return { ...session, world: { ...session.world, remote: { ...remote, run } } }
  }

  assertCurrent(): void {
    for (const [key, read] of this.units) {
      const [name, number] = key.split(' ') as [string, string]
      if (!name.endsWith('.timer')) assert.equal(read, this.#filesOf(this.host(Number(number)), name), key)
    }
  }

  #filesOf({ files }: ModelHost, name: string): string {
    return JSON.stringify([...files].filter(([path]) => path.includes(name) && !/pending|pd\.env/.test(path)).sort())
  }

  #probe(host: ModelHost): string {
    const own = [...this.units.keys()]
      .map(key => key.split(' ') as [string, string])
      .filter(([, number]) => number === numberOf(host))
    const origin = host.files.get('/opt/karst-tidb/origin')
    return [
      ...own.map(([name]) => `addon ${name.includes('.') ? name : `${name}.service`} active`),
      ...[...host.files].flatMap(([path, text]) => (path.endsWith('.service') ? `text ${path} ${btoa(text)}` : [])),
      origin === undefined ? '' : `tidb-origin ${origin}`,
    ].join('\n')
  }

  #run(host: ModelHost, script: string): string {
    const { files } = host
    const keyOf = (name: string): string => `${name} ${numberOf(host)}`
    const [, started] = /^if \[ -e \S+pending-restart ] .* (\S+); then$/m.exec(script) ?? []
    const [, verb, hash] = /tidb-admin\.mjs \S+ \d+ (secure|reset) '(\S+)'/.exec(script) ?? []
    if (started !== undefined) {
      const isRestart = files.has(`/etc/${started}/pending-restart`) || !this.units.has(keyOf(started))
      if (!isRestart && !files.has(`/etc/${started}/pending-reload`)) return ''
      assert.ok(
        started !== 'karst-tidb' || this.rootHash !== '' || !files.has('/etc/karst-tidb/open.env'),
        'root has no password',
      )
      this.units.set(keyOf(started), this.#filesOf(host, started))
      this.events.push(`${isRestart ? 'restart' : 'reload'} ${keyOf(started)}`)
      return ''
    }
    if (hash !== undefined) {
      if (verb === 'reset' || this.rootHash === '') this.rootHash = hash
      return this.rootHash === hash ? 'ours' : 'other'
    }
    if (script.includes('/api/v1/targets')) {
      const instances = files.get('/etc/karst-prometheus/prometheus.yml')!.match(/[\d.]+:\d+/g)!
      return JSON.stringify({
        data: { activeTargets: instances.map(instance => ({ labels: { instance }, health: 'up' })) },
      })
    }
    if (script.endsWith('/etc/karst-backup status')) {
      const { baseDamage, baseUnchecked, restoreProblem } = this
      return JSON.stringify(
        this.hasLog
          ? { kind: 'karst', baseUnchecked, restoreProblem, ...(baseDamage && { baseDamage, baseTs: null }) }
          : null,
      )
    }
    if (script.includes('touch /var/lib/karst-backup/start')) {
      this.hasLog = true
      this.baseDamage = undefined
      this.events.push('base')
      return ''
    }
    if (script.includes('systemctl restart karst-backup.timer')) this.units.set(keyOf('karst-backup.timer'), '')
    for (const [, unit] of script.matchAll(/(?:disable --quiet --now|^systemctl stop) (\S+)/gm))
      this.units.delete(keyOf(unit!.replace('.service', '')))
    for (const [, text, path] of script.matchAll(/^(?:printf %s|echo) ('(?:[^']|'\\'')*'|\S+) > (\S+?)(?:\.new)?$/gm))
      files.set(path!, text!.replace(/^'|'$/g, '').replaceAll("'\\''", "'"))
    for (const [, path] of script.matchAll(/^touch (\S+)$/gm)) files.set(path!, '')
    for (const removed of [...script.matchAll(/\brm -r?f ([^;\n]+)/g)].flatMap(([, paths]) => paths!.split(' ')))
      for (const path of [...files.keys()].filter(one => `${one}/`.startsWith(`${removed}/`))) files.delete(path)
    return ''
  }
}

const karst = release('0.8.0-1')
/** The start of an ELF file for amd64. */
export const program = (version: string): Buffer => Buffer.from(`\x7fELF${'\0'.repeat(14)}\x3e\0${version}`, 'latin1')

/** Three hosts. The first two have TiDB, and the third Prometheus. */
export function blank(t: Owner, tls = false): ServicesModel {
  const model = new ServicesModel(folder(t), 3, tls)
  const addons = ['tidb', 'tidb', 'monitor']
  writeFileSync(join(model.path, 'tidb-server'), program('1'))
  model.edit(text =>
    text
      .replace(/^services = \["pd", "node"/gm, list => `${list}, "${addons.shift()}"`)
      .replace(/^# program.*/m, 'program = "tidb-server"')
      .replace(/^# location/m, 'location'),
  )
  return model
}

export const redeploy = (model: ServicesModel, ...skipped: string[]): Promise<boolean> =>
  deploy(model.session, karst, skipped)

export async function deployed(t: Owner, tls = false): Promise<ServicesModel> {
  const model = blank(t, tls)
  await redeploy(model)
  model.events.length = 0
  return model
}

export async function assertSettled(model: ServicesModel): Promise<void> {
  const { problems, notes } = await status(model.session.folder, model.session.world)
  assert.deepEqual([...problems, ...notes], [])
  assert.equal(model.rootHash, hashOf(readFileSync(join(model.path, 'sql-root-password'), 'utf8').trim()))
  assert.ok(model.hasLog)
  model.assertCurrent()
}
