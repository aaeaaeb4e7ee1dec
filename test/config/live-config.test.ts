/** What HUP makes of a changed configuration. */
import t from 'tap'
import { loadConfig, type ConfigValues } from '../../src/config/load.js'
import { LiveConfig } from '../../src/config/live.js'
import { storeSchema } from '../../src/config/store-schema.js'

t.test(
  'HUP takes what may change, names what waits for a restart, and leaves all as it was when there are mistakes',
  async t => {
    const read = (keys: Record<string, unknown>): ConfigValues => {
      const loaded = loadConfig(storeSchema, { flags: {}, keys })
      if (!loaded.ok) throw new Error(loaded.mistakes[0]?.text)
      return loaded.values
    }
    let keys: Record<string, unknown> = { 'log.format': 'json', 'server.addr': '127.0.0.1:1' }
    const config = new LiveConfig(read(keys), async () => read(keys))
    const taken: unknown[] = []
    const take = (log: unknown): void => {
      taken.push(log)
    }
    t.same(await config.reload(take), { changed: [], waiting: [] })
    keys = { 'log.level': 'debug', 'server.addr': '127.0.0.1:2', 'storage.reserve-space': '1GiB' }
    t.same(await config.reload(take), {
      changed: ['log.level', 'log.format'],
      waiting: ['server.addr', 'storage.reserve-space'],
    })
    t.same(taken, [{ level: 'debug', format: 'text', file: '' }])
    t.match(config.all(), { 'log.level': 'debug', 'server.addr': '127.0.0.1:1' }, 'what is shown is in force')
    t.same(
      await config.reload(take),
      { changed: [], waiting: ['server.addr', 'storage.reserve-space'] },
      'it still waits',
    )
    keys = { 'log.level': 'loud' }
    await t.rejects(config.reload(take), /log.level/)
    keys = { 'log.level': 'warn' }
    await t.rejects(
      config.reload(() => {
        throw new Error('no such folder')
      }),
      /folder/,
    )
    t.match(config.all(), { 'log.level': 'debug' })
  },
)
