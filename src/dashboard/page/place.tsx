/** Scrolls to a link's panel, and back to the viewer's place when the browser returns to an entry of its history. */
import { useLayoutEffect, useRef } from 'preact/hooks'
import { currentVisit, type Route } from './route.js'

const placesMax = 100

/** By visit. A place is relative to a panel, because the panels above it change their heights while their data loads. */
const places = new Map<number | undefined, { readonly panelId: string; readonly top: number }>()

function remember(): void {
  const panel = [...document.querySelectorAll('main > [id]:not(#no-data)')].find(
    one => one.getBoundingClientRect().bottom > innerHeight / 3,
  )
  if (panel === undefined) return
  places.set(currentVisit()?.id, { panelId: panel.id, top: panel.getBoundingClientRect().top })
  if (places.size > placesMax) places.delete(places.keys().next().value)
}

history.scrollRestoration = 'manual'
// A click can leave the page before the event of the last scroll has arrived.
for (const type of ['scroll', 'click']) addEventListener(type, remember, { capture: true, passive: true })

/**
 * Keeps a panel at its place until the viewer scrolls. The browser's own anchoring follows the topmost visible panel, which may grow.
 * @returns a function that releases it
 */
function hold(align: () => void): () => void {
  const { style } = document.documentElement
  align()
  let alignedY = scrollY
  const onChange = (): void => {
    if (Math.abs(scrollY - alignedY) > 1) return release()
    align()
    alignedY = scrollY
  }
  const observer = new ResizeObserver(onChange)
  const onScroll = (): void => {
    if (Math.abs(scrollY - alignedY) > 1) release()
  }
  function release(): void {
    observer.disconnect()
    removeEventListener('scroll', onScroll)
    style.overflowAnchor = ''
  }
  style.overflowAnchor = 'none'
  observer.observe(document.body)
  addEventListener('scroll', onScroll)
  return release
}

/** The browser cannot do this, because a panel does not exist yet when it looks for the URL's fragment. */
export function usePlace({ path, visitId }: Route, isHidden: boolean): void {
  const lastVisitId = useRef(visitId)
  useLayoutEffect(() => {
    const place = places.get(visitId)
    const panel = place && document.getElementById(place.panelId)
    const target = panel ?? document.getElementById(path)
    const release = hold(() => {
      if (panel) scrollBy(0, panel.getBoundingClientRect().top - place.top)
      else (target ?? document.body).scrollIntoView()
    })
    // The link that had the keyboard focus has gone with its page.
    if (lastVisitId.current !== visitId && document.activeElement === document.body)
      (target ?? document.querySelector<HTMLElement>('main > .panel'))?.focus({ preventScroll: true })
    lastVisitId.current = visitId
    return release
  }, [visitId, isHidden])
}
