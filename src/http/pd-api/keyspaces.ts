/** The keyspace routes of PD's API version 2. */
import { noKeyspaceText } from '../../meta/keyspaces.js'
import { notFound } from '../../common/http/api-error.js'
import { Input } from '../../common/http/input.js'
import type { KeyspaceInfo } from '../../pd/api.js'
import type { Requests } from '../../wire/messages.js'
import type { Call, Handler } from './call.js'

const uint32Max = 0xffff_ffff

/** As in PD, empty fields other than the id are left out. */
const jsonOf = ({ id, name, state, createdAt, stateChangedAt, config }: KeyspaceInfo): object => ({
  id,
  name,
  state: state.toUpperCase(),
  ...(createdAt > 0 && { created_at: createdAt, state_changed_at: stateChangedAt }),
  ...(Object.keys(config).length > 0 && { config }),
})

async function named(call: Call): Promise<KeyspaceInfo> {
  const name = call.param('name').text()
  const [found] = (await call.rpc('ListKeyspaces', { name, startId: 0, limit: 0 })).keyspaces
  if (found === undefined) throw notFound(noKeyspaceText(name))
  return found
}

/** In a body's `config`, null deletes a setting. */
function settingsOf({ body }: Call): Pick<Requests['ChangeKeyspace'], 'config' | 'deletedSettings'> {
  const fields = body.field('config').or({}).fields()
  return {
    config: Object.fromEntries(fields.filter(field => field.isGiven).map(field => [field.name, field.text()])),
    deletedSettings: fields.filter(field => !field.isGiven).map(({ name }) => name),
  }
}

const changed = async (call: Call, change: Requests['ChangeKeyspace']): Promise<object> =>
  jsonOf((await call.rpc('ChangeKeyspace', change)).keyspace)

export const create: Handler = call =>
  changed(call, { action: 'create', name: call.body.field('name').text(), id: undefined, ...settingsOf(call) })

export const one: Handler = async call => jsonOf(await named(call))

export const byId: Handler = async call => {
  const id = call.param('id').integer(0, uint32Max)
  const [found] = (await call.rpc('ListKeyspaces', { name: undefined, startId: id, limit: 1 })).keyspaces
  if (found?.id !== id) throw notFound(`keyspace does not exist: none has the number ${id}`)
  return jsonOf(found)
}

export const list: Handler = async call => {
  const limit = call.query('limit').or(0).integer(0, uint32Max) || Infinity
  const keyspaces: object[] = []
  let startId: number | undefined = call.query('page_token').or(0).integer(0, uint32Max)
  while (startId !== undefined && keyspaces.length < limit) {
    const request: Requests['ListKeyspaces'] = {
      name: undefined,
      startId,
      limit: Math.min(limit - keyspaces.length, uint32Max),
    }
    const page = await call.rpc('ListKeyspaces', request)
    keyspaces.push(...page.keyspaces.map(jsonOf))
    startId = page.nextId
    await call.turn()
  }
  return { keyspaces: keyspaces.length === 0 ? null : keyspaces, next_page_token: String(startId ?? '') }
}

export const configure: Handler = async call => {
  const { name, id } = await named(call)
  return await changed(call, { action: 'configure', name, id, ...settingsOf(call) })
}

export const setState: Handler = async call => {
  const state = new Input('state', call.body.field('state').text().toLowerCase())
  const action = state.choice(['enabled', 'disabled', 'archived', 'tombstone'])
  const { name, id } = await named(call)
  return await changed(call, { action, name, id, config: {}, deletedSettings: [] })
}
