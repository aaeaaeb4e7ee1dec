import { useMemo, useRef, useState } from 'preact/hooks'
import { measures } from '../../common/cluster/traffic.js'
import type { HeatMap } from '../api.js'
import { bytesText, countText } from '../format.js'
import { useApi } from './data.js'
import { heatOptions, hottestCell, rateAt, shadeOf, timeAt, within, type Cell } from './heat-plot.js'
import { Bar, Choice, clockText, colourOf, KeyLink, Keys, Link, Panel, usePage } from './parts.js'
import { usePlot } from './plot.js'

const help =
  'Traffic by key range and time. A row is one region or several adjacent ones. A horizontal band is a hot range; a diagonal is ' +
  'sequential writes. Grey periods were not recorded, because PD was down or changed leader. Drag to zoom, or click a row for details. ' +
  'Keyboard: arrows move, Enter shows details, + and − zoom.'

type Zoom = Readonly<Record<string, string | number>>

/** Leading columns without data are dropped down to this number, so that a new cluster's data is not squeezed against the edge. */
const columnsMin = 9

function withoutPrehistory(map: HeatMap): HeatMap {
  const first = map.columns.findIndex((column, at) => column.coveredMs > 0 || at >= map.columns.length - columnsMin)
  return { ...map, fromMs: timeAt(map, first), columns: map.columns.slice(first) }
}

/**
 * The zoom for a selection of cells. If it does not narrow the time, the map keeps following the present. Its key bounds are omitted if
 * they are equal, which truncated long keys can be.
 */
function zoomOf(map: HeatMap, first: Cell, last: Cell): Zoom {
  const start = map.borders[first.row]!.hex
  const end = map.borders[last.row + 1]!.hex
  const columns = last.column + 1 - first.column
  return {
    ...(start !== end && { start, end }),
    ...(columns < map.columns.length && {
      until: timeAt(map, last.column + 1),
      seconds: (columns * map.columnMs) / 1_000,
    }),
  }
}

export function Heat() {
  const { overview, seconds, route } = usePage()
  const measure = measures.find(one => one === route.query.get('measure')) ?? 'reads'
  const isWrite = measure.startsWith('writ')
  const isBytes = measure.endsWith('Bytes')
  const choose = (write: boolean, bytes: boolean): void => {
    route.set({ measure: write ? (bytes ? 'writtenBytes' : 'writes') : bytes ? 'readBytes' : 'reads' })
  }
  // The stack of zooms, outermost first.
  const zooms = route.query.get('zoom')?.split('~') ?? []
  const zoom = Object.fromEntries(new URLSearchParams(zooms.at(-1)))
  const { value, failure } = useApi('heat', { measure, seconds, ...zoom }, overview.heatUntilMs)
  const map = useMemo(() => value && withoutPrehistory(value), [value])
  const latest = useRef({ zooms, zoom })
  latest.current = { zooms, zoom }
  // Read the state through a ref, because the plot keeps the first callback that it gets.
  const onZoom = (next?: Zoom): void => {
    const { zooms: all, zoom: last } = latest.current
    const added = next && String(new URLSearchParams({ ...last, ...next } as Record<string, string>))
    route.set({ zoom: (added === undefined ? all.slice(0, -1) : [...all, added]).join('~') || undefined })
  }
  const tools = (
    <>
      {zooms.length > 0 && <button onClick={() => onZoom()}>Zoom out</button>}
      <Choice
        label="Kind of request"
        options={[
          [false, 'Reads'],
          [true, 'Writes'],
        ]}
        value={isWrite}
        onChange={to => choose(to, isBytes)}
      />
      <Choice
        label="Unit"
        options={[
          [false, 'Operations'],
          [true, 'Bytes'],
        ]}
        value={isBytes}
        onChange={to => choose(isWrite, to)}
      />
    </>
  )
  return (
    <Panel id="heat" title="Key heat map" help={help} width="wide" tools={tools}>
      {failure ? <p class="empty">{failure.text}</p> : map && <Canvas map={map} onZoom={onZoom} />}
    </Panel>
  )
}

function Canvas({ map, onZoom }: { readonly map: HeatMap; readonly onZoom: (zoom?: Zoom) => void }) {
  const { explain } = usePage()
  const [pointed, onPoint] = useState<Cell | undefined>(undefined)
  const { holder, plot } = usePlot(
    map,
    (latest, isDark) =>
      heatOptions(latest, isDark, {
        onPoint,
        onSelect: (...selection) => {
          onZoom(zoomOf(...selection))
        },
      }),
    shown => [
      [shown.fromMs, timeAt(shown, shown.columns.length)],
      [0, 1],
    ],
  )
  const cell = within(map, pointed ?? hottestCell(map))
  const around = (columns: number, rows: number): Cell =>
    within(map, { column: cell.column + columns, row: cell.row + rows })
  const zoomIn = (columns: number, rows: number): void => {
    onZoom(zoomOf(map, around(-columns, -rows), around(columns, rows)))
  }
  const move = ({ column, row }: Cell): void => {
    const chart = plot.current!
    chart.setCursor({ left: chart.valToPos(timeAt(map, column + 0.5), 'x'), top: chart.valToPos(row + 0.5, 'y') })
  }
  const open = (): void => {
    const name = map.regionIds[cell.row]!
    if (name === 0) zoomIn(Infinity, 0)
    else explain({ subject: 'region', name })
  }
  const keys: Record<string, () => void> = {
    ArrowLeft: () => move(around(-1, 0)),
    ArrowRight: () => move(around(1, 0)),
    ArrowUp: () => move(around(0, -1)),
    ArrowDown: () => move(around(0, 1)),
    Enter: open,
    '+': () => zoomIn(map.columns.length >> 2, map.regionIds.length >> 2),
    '-': onZoom,
  }
  const onKeyDown = (event: KeyboardEvent): void => {
    if (!(event.key in keys) || event.ctrlKey || event.metaKey || event.altKey) return
    event.preventDefault()
    keys[event.key]!()
  }
  return (
    <>
      <div
        ref={holder}
        class="plot"
        tabIndex={0}
        role="application"
        onKeyDown={onKeyDown}
        onClick={() => pointed && open()}
        aria-label="Heat map. Arrows move, Enter shows details, plus and minus zoom."
        aria-describedby="heat-cell"
      />
      <Readout map={map} cell={cell} isPointed={pointed !== undefined} />
    </>
  )
}

function Readout({
  map,
  cell,
  isPointed,
}: {
  readonly map: HeatMap
  readonly cell: Cell
  readonly isPointed: boolean
}) {
  const { isDark } = usePage()
  const [rate, rateMax = 0] = [rateAt(map, cell), rateAt(map, hottestCell(map))]
  const rateText = (of: number): string =>
    map.measure.endsWith('Bytes') ? `${bytesText(of)}/s` : `${countText(of)} ${map.measure}/s`
  const shades = Array.from({ length: 9 }, (_, at) => shadeOf(at / 8, isDark))
  return (
    <footer>
      <p id="heat-cell" aria-live={isPointed ? 'polite' : 'off'}>
        {rateMax === 0 && !isPointed ? (
          'No requests of this kind yet. They appear after about 15 s.'
        ) : (
          <>
            <b>
              {!isPointed && 'Peak '}
              {rate === undefined ? 'not recorded' : rateText(rate)}
            </b>
            {` at ${clockText(timeAt(map, cell.column))} in `}
            <Keys of={{ start: map.borders[cell.row]!, end: map.borders[cell.row + 1]! }} />
          </>
        )}
      </p>
      <p class="scale">
        0 <i style={{ background: `linear-gradient(to right, ${shades.join()})` }} /> {rateText(rateMax)}
      </p>
    </footer>
  )
}

export function Hottest() {
  const {
    overview,
    overview: { hottest },
  } = usePage()
  const most = Math.max(...hottest.map(one => one.reads + one.writes))
  return (
    <Panel
      id="hottest"
      title="Hottest ranges"
      width="third"
      tools={<span class="muted">per second</span>}
      help={
        'Recent requests per second, coloured by leader store. PD spreads hot leaders across stores, and a region that stays hot ' +
        'is split. A single hot key cannot be split: spread its load in the application.'
      }
    >
      {hottest.length === 0 ? (
        <p class="empty">No hot ranges.</p>
      ) : (
        <ol class="ranges">
          {hottest.slice(0, 6).map(one => (
            <li>
              <Link subject="region" name={one.regionId} />
              <span class="muted">
                {countText(one.reads)} reads · {countText(one.writes)} writes
              </span>
              <KeyLink of={one} />
              <Bar share={(one.reads + one.writes) / most} colour={colourOf(overview, one.storeId)} />
            </li>
          ))}
        </ol>
      )}
    </Panel>
  )
}
