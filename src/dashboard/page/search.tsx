/** The search panel, which finds a key's region and replicas. */
import { useLayoutEffect, useRef } from 'preact/hooks'
import type { KeyKind, Located } from '../api.js'
import { bytesText, countText } from '../format.js'
import { searchOf } from '../pasted-label.js'
import { useApi } from './data.js'
import { Badge, Keys, Link, Panel, Table, usePage } from './parts.js'

const help =
  'Finds the region that contains a key, and asks each replica for its state. Write other bytes as \\xff. TiDB keys are ' +
  'written "table 45", "table 45 row 7" or "table 45 index 2". Clients of the standard ports use API V1 unless the cluster was ' +
  'created with storage.api-version = 2. A key that is pasted from this page brings its kind, as in "txn user/42". ' +
  "The size is the estimate in the region's last heartbeat, and is left out below 1 MiB."

const kinds: Record<KeyKind, string> = {
  raw: 'Raw key',
  txn: 'Transactional key',
  'raw-v1': 'Raw key, API V1',
  'txn-v1': 'Transactional key, API V1',
  tidb: 'TiDB, API V1',
  'tidb-v2': 'TiDB, API V2',
  engine: 'Engine key in hex',
  region: 'Region id',
}

export function Search() {
  const { route } = usePage()
  const given = Object.fromEntries([...route.query].filter(([name]) => ['key', 'kind', 'keyspace'].includes(name)))
  const form = useRef<HTMLFormElement>(null)
  // Show the URL's search in the same elements, which keep the keyboard focus.
  useLayoutEffect(() => {
    form.current!.reset()
  }, [JSON.stringify(given)])
  const onSubmit = (event: SubmitEvent): void => {
    event.preventDefault()
    const fields = new FormData(form.current!)
    const field = (name: string): string => fields.get(name) as string
    const { key, kind, keyspace } = searchOf({ key: field('key'), kind: field('kind'), keyspace: field('keyspace') })
    location.hash = route.href('search', { key, kind, keyspace: keyspace || undefined })
  }
  return (
    <Panel id="search" title="Find a key" help={help}>
      <form class="search" role="search" onSubmit={onSubmit} ref={form}>
        <select name="kind" aria-label="Kind of key">
          {Object.entries(kinds).map(([kind, text]) => (
            <option value={kind} ref={selectedIf(kind === given.kind)}>
              {text}
            </option>
          ))}
        </select>
        <input
          name="key"
          aria-label="Key"
          placeholder="user/42, or table 45 row 7"
          defaultValue={given.key ?? ''}
          autocapitalize="off"
        />
        <input
          name="keyspace"
          aria-label="Keyspace"
          placeholder="keyspace"
          type="number"
          min={0}
          defaultValue={given.keyspace ?? ''}
        />
        <button class="primary">Find</button>
      </form>
      {given.key?.endsWith('…') && (
        <p class="warn notice">
          This key looks cut short, so the whole key may be in another region. Click it in its list instead.
        </p>
      )}
      {given.key !== undefined && <RegionState key={JSON.stringify(given)} search={given} />}
    </Panel>
  )
}

/** Preselects an option of a drop-down list. A `selected` property would undo the viewer's choice at each refresh. */
const selectedIf =
  (isSelected: boolean) =>
  (option: HTMLOptionElement | null): void => {
    if (option !== null && option.defaultSelected !== isSelected) option.defaultSelected = isSelected
  }

export function RegionState({ search }: { readonly search: Readonly<Record<string, string | number>> }) {
  const { value, failure } = useApi('locate', search, usePage().overview.atMs)
  if (failure !== undefined)
    return (
      <p class="empty" role="status">
        {failure.text}
      </p>
    )
  return value === undefined ? <p class="empty">Asking the replicas…</p> : <Replicas region={value} />
}

const Replicas = ({ region }: { readonly region: Located }) => (
  <>
    <p class="located">
      {region.key && (
        <span>
          <Keys of={region.key} /> is in <Link subject="region" name={region.regionId} />
        </span>
      )}
      <Badge word={region.isAvailable ? 'available' : 'unavailable'} />
      {region.isSizeKnown && (
        <span>
          about {bytesText(region.approximateBytes)}, {countText(region.approximateKeys)} keys
        </span>
      )}
      {region.key && <Keys of={region} />}
    </p>
    <Table
      label="Replicas"
      empty="No replicas."
      head={['Store', 'State', 'Role', '#Term', '#Committed', '#Applied']}
      rows={region.replicas.map(({ storeId, state, role, raft }) => [
        <Link subject="store" name={storeId} />,
        <Badge word={state} />,
        role,
        raft?.term ?? '–',
        raft?.committed ?? '–',
        raft?.applied ?? '–',
      ])}
    />
  </>
)
