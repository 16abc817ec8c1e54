// Measures the WCAG contrast of the controls on a page. test_contrast.py forces their states.
(() => {
  const CONTROLS = "button, a[href], summary, select, textarea, input:not([type=checkbox], [type=radio], [type=file]), .tile";
  const canvas = document.createElement("canvas").getContext("2d", { willReadFrequently: true });
  const seen = new Set();
  const ancestors = (element) => (element ? [element, ...ancestors(element.parentElement)] : []);
  const nameOf = (one) => [one.localName, ...one.classList].join(".")
    + ["aria-current", "aria-pressed", "aria-invalid"].map((name) => (one.hasAttribute(name) ? `[${name}=${one.getAttribute(name)}]` : "")).join("");

  function rgba(color) {
    canvas.clearRect(0, 0, 1, 1);
    canvas.fillStyle = color;
    canvas.fillRect(0, 0, 1, 1);
    return [...canvas.getImageData(0, 0, 1, 1).data].map((value) => value / 255);
  }
  const over = (top, below) => {
    const alpha = top[3] + below[3] * (1 - top[3]);
    return [0, 1, 2].map((at) => (top[at] * top[3] + below[at] * below[3] * (1 - top[3])) / (alpha || 1)).concat(alpha);
  };

  /** Returns the color that appears on the screen where `color` is painted inside the element. */
  function painted(color, element) {
    return ancestors(element).reduce((result, one) => {
      const { backgroundColor, opacity, filter } = getComputedStyle(one);
      const brightness = filter === "none" ? 1 : Number(/^brightness\(([\d.]+)\)$/.exec(filter)[1]);
      return over(result, rgba(backgroundColor)).map((value, at) => (at < 3 ? Math.min(1, value * brightness) : value * opacity));
    }, rgba(color));
  }

  function contrast(color, element) {
    const linear = (value) => (value <= 0.04045 ? value / 12.92 : ((value + 0.055) / 1.055) ** 2.4);
    const luminance = ([r, g, b]) => 0.2126 * linear(r) + 0.7152 * linear(g) + 0.0722 * linear(b) + 0.05;
    const both = [color, "transparent"].map((one) => luminance(painted(one, element)));
    return Math.max(...both) / Math.min(...both);
  }

  window.contrast = {
    /** Marks one control of each kind that no earlier call has marked, and the row around it. Returns the kinds. */
    mark() {
      for (const one of document.querySelectorAll("[data-kind], [data-row]")) delete one.dataset.kind, delete one.dataset.row;
      return [...document.querySelectorAll(CONTROLS)].flatMap((one) => {
        const kind = ancestors(one).reverse().slice(2).map(nameOf).join(" ");
        if (seen.has(kind) || one.closest("svg")) return [];
        seen.add(kind);
        one.dataset.kind = kind;
        one.closest("tr")?.setAttribute("data-row", "");
        return kind;
      });
    },

    /** Returns the marked controls whose text is below 4.5:1 or whose focus ring is below 3:1, with and without each attribute. */
    faults() {
      return [...document.querySelectorAll("[data-kind]")].flatMap((one) => [null, "disabled", "aria-busy"].flatMap((attribute) => {
        const target = one.querySelector("input") ?? one;
        const before = attribute && target.getAttribute(attribute);
        if (attribute) target.setAttribute(attribute, "true");
        const texts = [one, ...one.querySelectorAll("b, small, span")].filter((part) => part === one || part.textContent.trim());
        const ratios = texts.map((part) => ["text", 4.5, contrast(getComputedStyle(part).color, part)]);
        if (one.placeholder) ratios.push(["placeholder", 4.5, contrast(getComputedStyle(one, "::placeholder").color, one)]);
        const { outlineStyle, outlineColor } = getComputedStyle(one);
        if (outlineStyle !== "none") ratios.push(["focus ring", 3, contrast(outlineColor, one.parentElement)]);
        if (attribute) before === null ? target.removeAttribute(attribute) : target.setAttribute(attribute, before);
        return ratios.filter(([, least, ratio]) => !(ratio >= least)).map(([what, , ratio]) => `${what} ${ratio.toFixed(2)} ${attribute ?? ""} ${one.dataset.kind}`);
      }));
    },
  };
})();
