import { useState } from 'preact/hooks'
import { plural } from '../../common/plural.js'
import type { RangeLabel, RegionTile } from '../api.js'
import { useApi } from './data.js'
import { colourOf, Keys, Link, Panel, usePage } from './parts.js'

const help =
  'All regions in key order, coloured by leader store; the stripes below are the other replicas. A ring marks a running ' +
  'operator, and a dashed tile is unavailable. In a large cluster a tile represents many adjacent regions and has the colours of the ' +
  'first; click to zoom in. Keyboard: arrows move, Enter opens.'

/** The most stores in the legend. With more, colours repeat. */
const legendMax = 10
/** The region map is fetched at least this often, because two stores can swap leaders without changing any count. */
const staleMsMax = 10_000
const steps: Record<string, number> = { ArrowLeft: -1, ArrowUp: -1, ArrowRight: 1, ArrowDown: 1 }

const isDown = ({ leader, isAvailable }: RegionTile): boolean => leader === 0 || isAvailable === false

const tileText = ({ regionId, count, leader, stores, isAvailable }: RegionTile): string =>
  `${count > 1 ? `${plural(count, 'region')}, the first is ` : ''}region ${regionId}, ` +
  `${leader === 0 ? 'no leader' : isAvailable === false ? 'unavailable' : `led by store ${leader}`}, on stores ${stores.join(', ')}`

export function Regions() {
  const {
    overview,
    overview: { stores, operators },
    explain,
  } = usePage()
  const [zooms, setZooms] = useState<readonly { readonly start: string; readonly end: string }[]>([])
  const [pointed, setPointed] = useState(0)
  const version = [Math.floor(overview.atMs / staleMsMax), stores.map(one => [one.leaders, one.regions, one.condition])]
  const { value: map } = useApi('regions', { ...zooms.at(-1) }, version)
  const tiles = map?.tiles ?? []
  const current = Math.min(pointed, tiles.length - 1)
  const moving = new Set<number>(operators.filter(one => one.status === 'running').map(one => one.regionId))
  const rangeAt = (at: number): RangeLabel => ({ start: tiles[at]!.start, end: tiles[at + 1]?.start ?? map!.end })
  const open = ({ count, regionId }: RegionTile, { start, end }: RangeLabel): void => {
    if (count === 1 || start.hex === end.hex) explain({ subject: 'region', name: regionId })
    else setZooms([...zooms, { start: start.hex, end: end.hex }])
  }
  const onKeyDown = (event: KeyboardEvent): void => {
    if (!(event.key in steps)) return
    event.preventDefault()
    const all = (event.currentTarget as HTMLElement).querySelectorAll('button')
    all[current + steps[event.key]!]?.focus()
  }
  const tools = (
    <>
      {stores.length <= legendMax && stores.map(one => <Link subject="store" name={one.storeId} />)}
      {zooms.length > 0 && <button onClick={() => setZooms(zooms.slice(0, -1))}>Zoom out</button>}
    </>
  )
  return (
    <Panel id="regions" title="Region map" help={help} tools={tools}>
      <div class="tiles" role="toolbar" aria-label="Regions" onKeyDown={onKeyDown}>
        {tiles.map((tile, at) => (
          <button
            key={tile.regionId}
            class={isDown(tile) ? 'leaderless' : moving.has(tile.regionId) ? 'moving' : ''}
            style={{ backgroundColor: colourOf(overview, isDown(tile) ? 0 : tile.leader) }}
            aria-label={tileText(tile)}
            tabIndex={at === current ? 0 : -1}
            onClick={() => open(tile, rangeAt(at))}
            onFocus={() => setPointed(at)}
            onMouseEnter={() => setPointed(at)}
          >
            {tile.stores
              .filter(id => id !== tile.leader)
              .map(id => (
                <i style={{ background: colourOf(overview, id) }} />
              ))}
          </button>
        ))}
      </div>
      <footer>
        {current >= 0 && (
          <p>
            {tileText(tiles[current]!)}: <Keys of={rangeAt(current)} />
          </p>
        )}
      </footer>
    </Panel>
  )
}
