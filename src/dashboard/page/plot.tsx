/** Wraps uPlot in a component. */
import { useLayoutEffect, useRef } from 'preact/hooks'
import uPlot from 'uplot'
import { clockText, usePage } from './parts.js'

/** The theme's colours for canvases, to which the style sheet does not apply. */
export const inkOf = (isDark: boolean) =>
  isDark
    ? { text: '#9aa7b5', line: '#252e39', ground: '#0d1117' }
    : { text: '#566371', line: '#e6eaee', ground: '#fffdf4' }

export const axisOf = (isDark: boolean): uPlot.Axis => ({
  stroke: inkOf(isDark).text,
  font: '11px Inter, system-ui, sans-serif',
  ticks: { show: false },
  grid: { show: false },
})

export const timeAxisOf = (isDark: boolean): uPlot.Axis => ({
  ...axisOf(isDark),
  size: 26,
  space: 64,
  values: (_plot, splits, _axis, _space, stepMs) =>
    splits.map(ms => clockText(ms).substring(0, stepMs < 60_000 ? 8 : 5)),
})

/** A hook for a chart as wide as `holder`. It is recreated when the theme changes, and redrawn when `source` changes. */
export function usePlot<T>(
  source: T,
  optionsOf: (latest: () => T, isDark: boolean) => Omit<uPlot.Options, 'width'>,
  dataOf: (source: T) => uPlot.AlignedData,
) {
  const { isDark } = usePage()
  const holder = useRef<HTMLDivElement>(null)
  const plot = useRef<uPlot | undefined>(undefined)
  const latest = useRef(source)
  latest.current = source
  useLayoutEffect(() => {
    const element = holder.current!
    const options = optionsOf(() => latest.current, isDark)
    const made = (plot.current = new uPlot({ ...options, ms: 1, width: element.clientWidth }, dataOf(source), element))
    const observer = new ResizeObserver(() => {
      if (made.width !== element.clientWidth) made.setSize({ width: element.clientWidth, height: options.height })
    })
    observer.observe(element)
    return () => {
      observer.disconnect()
      made.destroy()
    }
  }, [isDark])
  useLayoutEffect(() => {
    plot.current?.setData(dataOf(source))
  }, [source])
  return { holder, plot }
}
