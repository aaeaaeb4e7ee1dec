/** The panel that lists the keys of an outage. It is absent while all keys are served. */
import { printable } from '../format.js'
import { KeyLink, Link, Panel, Table, usePage } from './parts.js'

const help =
  'Key ranges that cannot be read or written, and the keyspaces and TiDB tables in them. Adjacent regions are one range. ' +
  'Click a range for the state of the replicas at its start, or a name for its first unavailable region.'

export function UnavailableKeys() {
  const { unavailable, unavailableRegions } = usePage().overview
  if (unavailable === undefined) return null
  const { ranges, owners, isComplete } = unavailable
  const partial = !isComplete && <span class="muted">only the first; {unavailableRegions} regions are unavailable</span>
  return (
    <Panel id="unavailable" title="Unavailable keys" help={help} tools={partial}>
      {owners.length > 0 && (
        <ul class="members" aria-label="Affected keyspaces and tables">
          {owners.map(({ name, regionId }) => (
            <li>
              {regionId === 0 ? printable(name) : <Link subject="region" name={regionId} text={printable(name)} />}
            </li>
          ))}
        </ul>
      )}
      <Table
        label="Unavailable key ranges"
        empty=""
        head={['Keys', 'Regions', 'Stores that do not respond']}
        rows={ranges.map(one => [
          <KeyLink of={one} />,
          one.regionId === 0 ? (
            'none has reported'
          ) : (
            <>
              <Link subject="region" name={one.regionId} />
              {one.regions > 1 && ` and ${one.regions - 1} more`}
            </>
          ),
          one.storeIds.length === 0 ? (
            '–'
          ) : (
            <span class="members">
              {one.storeIds.map(id => (
                <Link subject="store" name={id} />
              ))}
            </span>
          ),
        ])}
      />
    </Panel>
  )
}
